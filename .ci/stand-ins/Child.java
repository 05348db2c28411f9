package shim;

import io.aeron.CncFileDescriptor;
import io.aeron.Counter;
import io.aeron.ErrorCode;
import io.aeron.exceptions.RegistrationException;
import org.agrona.IoUtil;
import org.agrona.concurrent.status.CountersReader;

import java.io.*;
import java.nio.file.Files;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;

/** A Taranis process that stands in for a Java component. */
public final class Child implements AutoCloseable
{
    private static final List<Child> RUNNING = new CopyOnWriteArrayList<>();
    private static int serial;

    final List<AutoCloseable> closeAtExit = new CopyOnWriteArrayList<>();
    final long startMs = System.currentTimeMillis();
    volatile Runnable onOwnExit = () -> {};
    private final Process process;
    private final File log;
    private final Thread reader;
    private final String aeronDir;
    private CountersReader counters;
    private volatile boolean isReady, isClosing;

    Child(final String name, final List<String> command, final String aeronDir, final Bridge bridge)
    {
        log = new File(Run.caseDir, String.format("%03d-%s.log", ++serial, name));
        note(String.join(" ", command));
        try
        {
            process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.appendTo(log)).start();
        }
        catch (final IOException ex)
        {
            throw new UncheckedIOException(ex);
        }
        RUNNING.add(this);
        reader = new Thread(() -> read(bridge), name);
        reader.setDaemon(true);
        reader.start();
        await("its first line", () -> isReady);
        this.aeronDir = aeronDir;
    }

    /** The driver may start after the process, so this waits for one that has a heartbeat. */
    private CountersReader mapCounters()
    {
        await("a driver", () ->
        {
            try { return io.aeron.CommonContext.isDriverActive(new File(aeronDir), 5000, (s) -> {}); }
            catch (final RuntimeException ex) { return false; }
        });
        final var cnc = IoUtil.mapExistingFile(new File(aeronDir, CncFileDescriptor.CNC_FILE), "cnc");
        final var meta = CncFileDescriptor.createMetaDataBuffer(cnc);
        return new CountersReader(
            CncFileDescriptor.createCountersMetaDataBuffer(cnc, meta),
            CncFileDescriptor.createCountersValuesBuffer(cnc, meta));
    }

    private void read(final Bridge bridge)
    {
        try (BufferedReader lines = process.inputReader())
        {
            final PrintStream replies = new PrintStream(process.getOutputStream(), true);
            for (String line; null != (line = lines.readLine()); )
            {
                if (line.startsWith("?"))
                {
                    replies.println(bridge.answer(line.substring(1).split(" ", -1)));
                    continue;
                }
                note(line);
                isReady |= line.matches("(\\S+ +INFO (node \\d+ on|archive in)|parts on) .*");
            }
            note("exit status " + process.waitFor() + (isClosing ? "" : ", by itself"));
            for (final AutoCloseable one : closeAtExit)
            {
                one.close();
            }
            if (!isClosing)
            {
                onOwnExit.run();
            }
        }
        catch (final Exception ex)
        {
            ex.printStackTrace();
        }
        RUNNING.remove(this);
    }

    /** Waits for a counter of the process. It reads as closed once the process has ended. */
    Counter counter(final int type, final ToIntFunction<CountersReader> find)
    {
        if (null == counters) counters = mapCounters();
        final int[] id = new int[1];
        await("counter " + type, () -> (id[0] = find.applyAsInt(counters)) >= 0);
        final Counter counter = new Counter(counters, id[0]);
        closeAtExit.add(counter);
        return counter;
    }

    void await(final String what, final BooleanSupplier condition)
    {
        final long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(30);
        while (!condition.getAsBoolean())
        {
            if (!reader.isAlive() || System.nanoTime() > deadline || Thread.currentThread().isInterrupted())
            {
                close();
                final String message = "Taranis did not give " + what + ": " + lastLines();
                // Aeron's launch passes on the driver's refusal, and its harness expects that type.
                throw message.contains("unknown host") ?
                    new RegistrationException(0, 0, ErrorCode.UNKNOWN_HOST, message) :
                    new IllegalStateException(message);
            }
            java.util.concurrent.locks.LockSupport.parkNanos(2_000_000);
        }
    }

    /** Sends SIGTERM, and SIGKILL after 30 s. */
    public void close()
    {
        if (!reader.isAlive())
        {
            return;
        }
        isClosing = true;
        boolean wasInterrupted = Thread.interrupted();
        note("SIGTERM");
        process.toHandle().destroy();
        final long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(30);
        while (reader.isAlive())
        {
            try
            {
                reader.join(200);
            }
            catch (final InterruptedException ex)
            {
                wasInterrupted = true;
            }
            if (System.nanoTime() > deadline && process.isAlive())
            {
                note("SIGKILL");
                Run.hasHung = true;
                process.toHandle().destroyForcibly();
            }
        }
        if (wasInterrupted)
        {
            Thread.currentThread().interrupt();
        }
    }

    static void closeLeftovers()
    {
        RUNNING.forEach(Child::close);
    }

    private String lastLines()
    {
        try
        {
            final List<String> lines = Files.readAllLines(log.toPath());
            return String.join(" / ", lines.subList(Math.max(1, lines.size() - 8), lines.size()));
        }
        catch (final IOException ex)
        {
            return ex.toString();
        }
    }

    private void note(final String line)
    {
        try (FileWriter out = new FileWriter(log, true))
        {
            out.write(java.time.Instant.now() + " # " + line + "\n");
        }
        catch (final IOException ex)
        {
            throw new UncheckedIOException(ex);
        }
    }
}
