// Checks the archive behaviours of 07 §15 with Aeron's clients on four of our nodes. Each static
// method without other modifiers or parameters checks one behaviour.
//
// Arguments, in order:
//   the driver directory, control channel and archive directory of the main node
//   the driver directory of a node that is controlled only over IPC
//   the driver directory and control channel of a node that authenticates and loses datagrams
//   the driver directory of a node with a short connect timeout
//   free ports
//
// Prints OK or FAILED for each behaviour, and then DONE. To have the test stop or start the main
// archive, it prints STOP or START and waits for a line of input.

import io.aeron.Aeron;
import io.aeron.ChannelUri;
import io.aeron.archive.ArchiveCounters;
import io.aeron.archive.client.AeronArchive;
import io.aeron.archive.client.ArchiveException;
import java.io.File;
import java.lang.reflect.*;
import java.util.*;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.agrona.concurrent.SleepingIdleStrategy;
import org.agrona.concurrent.status.CountersReader;

public class Behaviours
{
    static final String IPC = "aeron:ipc", ANY_PORT = "aeron:udp?endpoint=127.0.0.1:0";
    static final int FRAME = 1024, TERM = 64 * FRAME, SEGMENT = 2 * TERM;
    /// `ArchiveException.INVALID_POSITION`, which Aeron defines since 1.51.
    static final int INVALID_POSITION = 16;
    static final long TIMEOUT_NS = 30_000_000_000L;

    static Aeron aeron, second, lossy, hasty;
    static String control, guarded;
    static File directory;
    /// The current behaviour's own session. `signals` collects the signals of all its sessions.
    static AeronArchive archive;
    static final Deque<String> signals = new ArrayDeque<>();
    static long signalledId, signalledPosition;

    private static final Deque<AutoCloseable> owned = new ArrayDeque<>();
    private static final Scanner input = new Scanner(System.in);
    private static Iterator<String> ports;
    private static int streamId = 100;

    public static void main(final String[] args) throws Exception
    {
        run(args, Recordings.class, Replays.class, Segments.class, Replications.class, Merges.class);
    }

    static void run(final String[] args, final Class<?>... groups) throws Exception
    {
        aeron = client(args[0]);
        control = args[1];
        directory = new File(args[2]);
        second = client(args[3]);
        lossy = client(args[4]);
        guarded = args[5];
        hasty = client(args[6]);
        ports = Arrays.asList(args).listIterator(7);
        for (final Class<?> group : groups)
        {
            final Method[] methods = group.getDeclaredMethods();
            Arrays.sort(methods, Comparator.comparing(Method::getName));
            for (final Method method : methods)
            {
                if (method.getModifiers() == Modifier.STATIC && method.getParameterCount() == 0)
                {
                    run(method);
                }
            }
        }
        System.out.println("DONE");
    }

    private static void run(final Method behaviour) throws Exception
    {
        final long begun = System.nanoTime();
        signals.clear();
        archive = connect(aeron, IPC, IPC);
        try
        {
            behaviour.invoke(null);
            System.out.println("OK " + behaviour.getName() + " " + (System.nanoTime() - begun) / 1_000_000 + " ms");
        }
        catch (final InvocationTargetException failed)
        {
            final List<?> where = Arrays.stream(failed.getCause().getStackTrace()).filter(at -> !at.getClassName().contains(".")).toList();
            System.out.println("FAILED " + failed.getCause() + " " + where);
        }
        while (!owned.isEmpty())
        {
            owned.pop().close();
        }
    }

    private static Aeron client(final String directory)
    {
        return Aeron.connect(new Aeron.Context().aeronDirectoryName(directory).idleSleepDurationNs(1_000_000)
            .subscriberErrorHandler(org.agrona.LangUtil::rethrowUnchecked));
    }

    static AeronArchive.Context context(final Aeron client, final String requests, final String responses)
    {
        return new AeronArchive.Context().aeron(client).controlRequestChannel(requests).controlResponseChannel(responses)
            .messageTimeoutNs(TIMEOUT_NS).idleStrategy(new SleepingIdleStrategy(100_000))
            .recordingSignalConsumer((session, correlation, id, subscription, position, signal) ->
                signals.add(signal + " " + id + " " + position));
    }

    static AeronArchive connect(final Aeron client, final String requests, final String responses)
    {
        return own(AeronArchive.connect(context(client, requests, responses)));
    }

    /// Registers a resource to be closed when the current behaviour ends.
    static <T extends AutoCloseable> T own(final T resource)
    {
        owned.push(resource);
        return resource;
    }

    static int newStream()
    {
        return ++streamId;
    }

    static String newEndpoint()
    {
        return "127.0.0.1:" + ports.next();
    }

    static String newResponseChannel()
    {
        return "aeron:udp?control-mode=response|control=" + newEndpoint();
    }

    static String newCast()
    {
        return "aeron:udp?control-mode=dynamic|fc=min|control=" + newEndpoint();
    }

    static String destinationOf(final Source cast)
    {
        final String control = ChannelUri.parse(cast.base).get("control");
        return control == null ? cast.base : ANY_PORT + "|control=" + control;
    }

    static void order(final String what)
    {
        System.out.println(what);
        input.nextLine();
    }

    static void startArchive()
    {
        order("START");
        archive = AeronArchive.connect(context(aeron, IPC, IPC));
        // Close the session last, because closing a `Source` needs it.
        owned.addLast(archive);
    }

    /// Waits for exactly these signals, in this order. Returns the position of the last one.
    static long hear(final AeronArchive from, final String names)
    {
        for (final String name : names.split(" "))
        {
            await(name, () -> (signals.isEmpty() ? from.pollForRecordingSignals() : 0) >= 0 && !signals.isEmpty());
            final String[] words = signals.remove().split(" ");
            equal(name, words[0]);
            signalledId = Long.parseLong(words[1]);
            signalledPosition = Long.parseLong(words[2]);
        }
        return signalledPosition;
    }

    /// Formats the descriptor fields that a replica shares, with the original channel last.
    static String describe(final AeronArchive from, final long id)
    {
        final StringBuilder text = new StringBuilder();
        from.listRecording(id, (a, b, c, d, e, start, stop, termId, segment, term, mtu, session, stream, stripped, original, source) ->
            text.append(List.of(start, stop, termId, segment, term, mtu, stream, stripped, source)).append(original));
        return text.toString();
    }

    static long counted(final AeronArchive of, final int type)
    {
        final CountersReader counters = of.context().aeron().countersReader();
        return counters.getCounterValue(ArchiveCounters.find(counters, type, of.archiveId()));
    }

    static void refused(final int code, final String words, final Runnable request)
    {
        try
        {
            request.run();
        }
        catch (final ArchiveException refused)
        {
            contains(words, refused.getMessage());
            equal(code, refused.errorCode());
            return;
        }
        throw new AssertionError("not refused: " + words);
    }

    static void contains(final String part, final String text)
    {
        equal(part, text.contains(part) ? part : text);
    }

    static void equal(final Object expected, final Object actual)
    {
        if (!String.valueOf(expected).equals(String.valueOf(actual)))
        {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }

    static void await(final String what, final BooleanSupplier condition)
    {
        for (final long begun = System.nanoTime(); !condition.getAsBoolean(); LockSupport.parkNanos(200_000))
        {
            if (System.nanoTime() - begun > TIMEOUT_NS)
            {
                throw new AssertionError("waited in vain: " + what);
            }
        }
    }
}
