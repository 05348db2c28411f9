// Runs Aeron for Java in benchmark comparisons. Prints READY once it has started, and exits when
// standard input closes. The arguments are one of:
//
//   driver AERON_DIR
//   archive AERON_DIR DIR CONTROL_CHANNEL
//   node AERON_DIR DIR MEMBER MEMBERS SYNC_LEVEL [set=archive.record_checksum=CRC-32C]
//   client AERON_DIR
//
// An archive syncs, and has CRC-32C checksums. A node runs an echo service, and ignores the other
// settings of Taranis. A client reads one command per line, which describes a measurement.
// It prints STEADY after the warm-up, and DONE with the results.

import io.aeron.Aeron;
import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.Publication;
import io.aeron.Subscription;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.ArchivingMediaDriver;
import io.aeron.archive.checksum.Checksum;
import io.aeron.archive.checksum.Checksums;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusteredMediaDriver;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.logbuffer.FragmentHandler;
import io.aeron.logbuffer.Header;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.UnsafeBuffer;

import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;

public class MeasuringPeer
{
    static final int FRAGMENTS = 64;
    static final int BURST = 64;

    public static void main(final String[] args) throws Exception
    {
        switch (args[0])
        {
            case "driver":
                try (MediaDriver driver = MediaDriver.launch(new MediaDriver.Context().aeronDirectoryName(args[1])))
                {
                    stay();
                }
                break;
            case "archive":
                try (ArchivingMediaDriver both = ArchivingMediaDriver.launch(
                    new MediaDriver.Context().aeronDirectoryName(args[1]),
                    archive(args[1], args[2], args[3], 1, Checksums.crc32c()).maxConcurrentRecordings(100)))
                {
                    stay();
                }
                break;
            case "node":
            case "default-node":
                final boolean hasChecksum = List.of(args).contains("set=archive.record_checksum=CRC-32C");
                node(
                    args[1], args[2], Integer.parseInt(args[3]), args[4], Integer.parseInt(args[5]),
                    hasChecksum ? Checksums.crc32c() : null, args[0].equals("node"));
                break;
            case "client":
                serve(args[1]);
                break;
            default:
                throw new IllegalArgumentException(args[0]);
        }
    }

    static void stay() throws Exception
    {
        say("READY");
        while (System.in.read() >= 0)
        {
            // Ignore the input, and run until it closes.
        }
    }

    /** Each replay verifies the checksum, as a replay of Taranis verifies its sector checksums. */
    static Archive.Context archive(
        final String aeronDirectory, final String directory, final String controlChannel, final int syncLevel,
        final Checksum checksum)
    {
        return new Archive.Context()
            .aeronDirectoryName(aeronDirectory)
            .archiveDir(new File(directory, "archive"))
            .controlChannel(controlChannel)
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .fileSyncLevel(syncLevel)
            .catalogFileSyncLevel(syncLevel)
            .recordChecksum(checksum)
            .replayChecksum(checksum)
            .threadingMode(ArchiveThreadingMode.SHARED);
    }

    /**
     * Runs a node with the same term lengths, segment lengths and timeouts as the other
     * implementations.
     */
    static void node(
        final String aeronDirectory, final String directory, final int member, final String members, final int syncLevel,
        final Checksum checksum, final boolean hasShortTerms) throws Exception
    {
        final String archiveEndpoint = members.split("\\|")[member].split(",")[5];
        final int termLength = 4 * 1024 * 1024;
        final AeronArchive.Context local = new AeronArchive.Context()
            .aeronDirectoryName(aeronDirectory)
            .controlRequestChannel("aeron:ipc?term-length=64k")
            .controlResponseChannel("aeron:ipc?term-length=64k");
        final File clusterDirectory = new File(directory, "cluster");
        final MediaDriver.Context driver = new MediaDriver.Context().aeronDirectoryName(aeronDirectory);
        final Archive.Context archive = archive(
            aeronDirectory, directory, "aeron:udp?endpoint=" + archiveEndpoint, syncLevel, checksum);
        final ConsensusModule.Context module = new ConsensusModule.Context()
            .aeronDirectoryName(aeronDirectory)
            .clusterDir(clusterDirectory)
            .clusterMemberId(member)
            .clusterMembers(members)
            .ingressChannel("aeron:udp?term-length=1m")
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .leaderHeartbeatTimeoutNs(TimeUnit.SECONDS.toNanos(1))
            .electionTimeoutNs(TimeUnit.MILLISECONDS.toNanos(500))
            .startupCanvassTimeoutNs(TimeUnit.SECONDS.toNanos(4))
            .fileSyncLevel(syncLevel)
            .archiveContext(local.clone());
        final ClusteredServiceContainer.Context service = new ClusteredServiceContainer.Context()
            .aeronDirectoryName(aeronDirectory)
            .clusterDir(clusterDirectory)
            .archiveContext(local.clone())
            .clusteredService(new Back());
        if (hasShortTerms)
        {
            driver.publicationTermBufferLength(termLength).ipcTermBufferLength(termLength);
            archive.segmentFileLength(64 * 1024 * 1024);
            module.logChannel("aeron:udp?term-length=4m");
        }
        try (ClusteredMediaDriver node = ClusteredMediaDriver.launch(driver, archive, module);
            ClusteredServiceContainer container = ClusteredServiceContainer.launch(service))
        {
            stay();
        }
    }

    static void serve(final String directory) throws Exception
    {
        final BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        try (Aeron aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(directory)))
        {
            say("READY");
            for (String line = in.readLine(); line != null; line = in.readLine())
            {
                final Measurement measurement = new Measurement(aeron, line);
                say("DONE " + (line.startsWith("rtt ") ? measurement.roundTrips() : measurement.throughput()));
            }
        }
    }

    static void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }

    /** A service that echoes every message. */
    static class Back implements ClusteredService
    {
        private Cluster cluster;

        public void onStart(final Cluster cluster, final Image snapshotImage)
        {
            this.cluster = cluster;
        }

        public void onSessionOpen(final ClientSession session, final long timestamp)
        {
        }

        public void onSessionClose(final ClientSession session, final long timestamp, final CloseReason closeReason)
        {
        }

        public void onSessionMessage(
            final ClientSession session,
            final long timestamp,
            final DirectBuffer buffer,
            final int offset,
            final int length,
            final Header header)
        {
            cluster.idleStrategy().reset();
            while (session != null && session.offer(buffer, offset, length) < 0)
            {
                cluster.idleStrategy().idle();
            }
        }

        public void onTimerEvent(final long correlationId, final long timestamp)
        {
        }

        public void onTakeSnapshot(final ExclusivePublication snapshotPublication)
        {
        }

        public void onRoleChange(final Cluster.Role newRole)
        {
        }

        public void onTerminate(final Cluster cluster)
        {
        }
    }

    static class Measurement
    {
        final Aeron aeron;
        String channel = "aeron:ipc";
        int least = 32;
        int most = 32;
        long warmupNs = 500_000_000L;
        long steadyNs = 2_000_000_000L;
        long rate;
        /** The outbound stream id. Replies use the next id. */
        int stream = 1001;
        /** Whether a throughput has its result. It goes on after its time until it has a message. */
        volatile boolean hasResult;

        Measurement(final Aeron aeron, final String line)
        {
            this.aeron = aeron;
            final String[] words = line.split(" ");
            for (int i = 1; i < words.length; i++)
            {
                final int at = words[i].indexOf('=');
                final String value = words[i].substring(at + 1);
                switch (words[i].substring(0, at))
                {
                    case "channel": channel = value; break;
                    case "size":
                        final String[] sizes = value.split("\\.\\.");
                        least = Integer.parseInt(sizes[0]);
                        most = Integer.parseInt(sizes[sizes.length - 1]);
                        break;
                    case "warmup_ms": warmupNs = Long.parseLong(value) * 1_000_000L; break;
                    case "steady_ms": steadyNs = Long.parseLong(value) * 1_000_000L; break;
                    case "rate": rate = Long.parseLong(value); break;
                    case "stream": stream = Integer.parseInt(value); break;
                    case "cores": break; // Java has no way to pin a thread.
                    default: throw new IllegalArgumentException(words[i]);
                }
            }
        }

        /**
         * Returns the length of a message. Lengths are spread over the range, and are the same in
         * every run and every client.
         */
        int size(final long number)
        {
            if (least == most)
            {
                return least;
            }
            final long mixed = ((number + 1) * 0x9E3779B97F4A7C15L) >>> 33;
            return least + (int)(mixed % (most - least + 1));
        }

        UnsafeBuffer message()
        {
            return new UnsafeBuffer(ByteBuffer.allocateDirect(most));
        }

        String throughput() throws Exception
        {
            try (Subscription subscription = aeron.addSubscription(channel, stream);
                ExclusivePublication publication = publish(subscription, stream))
            {
                final long warmNs = System.nanoTime() + warmupNs;
                final long endNs = warmNs + steadyNs;
                final Thread near = new Thread(() -> put(publication, endNs), "near");
                near.start();
                final String result = take(subscription, warmNs, endNs);
                hasResult = true;
                near.join();
                return result;
            }
        }

        void put(final ExclusivePublication publication, final long endNs)
        {
            final UnsafeBuffer message = message();
            long number = 0;
            while (System.nanoTime() - endNs < 0 || !hasResult)
            {
                for (int i = 0; i < BURST; i++)
                {
                    message.putLong(0, number, ByteOrder.LITTLE_ENDIAN);
                    if (!offer(publication, message, size(number)))
                    {
                        Thread.yield();
                        break;
                    }
                    number++;
                }
            }
        }

        String take(final Subscription subscription, final long warmNs, final long endNs)
        {
            final Taken taken = new Taken();
            long messages = -1;
            long bytes = 0;
            long sinceNs = 0;
            while (true)
            {
                final int work = subscription.poll(taken, FRAGMENTS);
                final long nowNs = System.nanoTime();
                if (messages < 0 && nowNs - warmNs >= 0)
                {
                    say("STEADY");
                    messages = taken.next;
                    bytes = taken.bytes;
                    sinceNs = System.nanoTime();
                }
                else if (messages >= 0 && nowNs - endNs >= 0 && taken.next > messages)
                {
                    return "messages=" + (taken.next - messages) + " bytes=" + (taken.bytes - bytes) +
                        " elapsed_ns=" + (nowNs - sinceNs) + " total=" + taken.next;
                }
                if (work == 0)
                {
                    Thread.yield();
                }
            }
        }

        String roundTrips() throws Exception
        {
            try (Subscription there = aeron.addSubscription(channel, stream);
                Subscription back = aeron.addSubscription(channel, stream + 1);
                ExclusivePublication ping = publish(there, stream);
                ExclusivePublication pong = publish(back, stream + 1))
            {
                final Echo echo = new Echo(there, pong);
                final Thread far = new Thread(echo, "far");
                far.start();
                final FutureTask<String> near = new FutureTask<>(() -> ping(ping, back));
                new Thread(near, "near").start();
                final String result = near.get();
                echo.isOver = true;
                far.join();
                return result;
            }
        }

        String ping(final ExclusivePublication publication, final Subscription subscription)
        {
            final UnsafeBuffer message = message();
            final long startNs = System.nanoTime();
            final long endNs = warmupNs + steadyNs;
            final Trips trips = new Trips(startNs, warmupNs);
            boolean isSteady = false;
            long sent = 0;
            while (true)
            {
                final long nowNs = System.nanoTime() - startNs;
                if (!isSteady && nowNs >= warmupNs)
                {
                    say("STEADY");
                    isSteady = true;
                }
                final boolean hasTrip = trips.count > 0;
                if (nowNs >= endNs && sent == trips.back && hasTrip)
                {
                    break;
                }
                final long dueNs = rate == 0 ? nowNs : (long)(sent * (1e9 / rate));
                final boolean isDue = rate == 0 ? sent == trips.back : nowNs >= dueNs;
                int work = 0;
                if (isDue && (dueNs < endNs || !hasTrip))
                {
                    message.putLong(0, dueNs, ByteOrder.LITTLE_ENDIAN);
                    if (offer(publication, message, size(sent)))
                    {
                        sent++;
                        work++;
                    }
                }
                work += subscription.poll(trips, FRAGMENTS);
                if (work == 0)
                {
                    Thread.yield();
                }
            }
            final long elapsedNs = System.nanoTime() - startNs - warmupNs;
            return "messages=" + trips.count + " elapsed_ns=" + elapsedNs + " total=" + sent + " trips=" + trips;
        }

        /** Returns a publication that is connected to the subscription's resolved port. */
        ExclusivePublication publish(final Subscription subscription, final int stream) throws Exception
        {
            String resolved = subscription.tryResolveChannelEndpointPort();
            while (resolved == null)
            {
                Thread.sleep(1);
                resolved = subscription.tryResolveChannelEndpointPort();
            }
            final ExclusivePublication publication = aeron.addExclusivePublication(resolved, stream);
            while (!publication.isConnected() || !subscription.isConnected())
            {
                Thread.sleep(1);
            }
            return publication;
        }
    }

    static boolean offer(final ExclusivePublication publication, final UnsafeBuffer message, final int length)
    {
        final long position = publication.offer(message, 0, length);
        if (position == Publication.CLOSED || position == Publication.NOT_CONNECTED)
        {
            throw new IllegalStateException("offer: " + position);
        }
        return position >= 0;
    }

    static class Taken implements FragmentHandler
    {
        long next;
        long bytes;

        public void onFragment(
            final DirectBuffer buffer, final int offset, final int length, final Header header)
        {
            if (buffer.getLong(offset, ByteOrder.LITTLE_ENDIAN) != next)
            {
                throw new IllegalStateException("another message arrived before message " + next);
            }
            next++;
            bytes += length;
        }
    }

    static class Echo implements Runnable
    {
        final Subscription subscription;
        final ExclusivePublication publication;
        volatile boolean isOver;

        Echo(final Subscription subscription, final ExclusivePublication publication)
        {
            this.subscription = subscription;
            this.publication = publication;
        }

        public void run()
        {
            final FragmentHandler handler = (buffer, offset, length, header) ->
            {
                while (publication.offer(buffer, offset, length) < 0)
                {
                    Thread.yield();
                }
            };
            while (!isOver)
            {
                if (subscription.poll(handler, FRAGMENTS) == 0)
                {
                    Thread.yield();
                }
            }
        }
    }

    /**
     * A histogram of round-trip times, measured from when each message was due, with three
     * significant digits.
     */
    static class Trips implements FragmentHandler
    {
        static final int STEPS = 2048;
        final long startNs;
        final long warmNs;
        final long[] counts = new long[STEPS + 40 * STEPS / 2];
        long back;
        long count;

        Trips(final long startNs, final long warmNs)
        {
            this.startNs = startNs;
            this.warmNs = warmNs;
        }

        public void onFragment(
            final DirectBuffer buffer, final int offset, final int length, final Header header)
        {
            back++;
            final long dueNs = buffer.getLong(offset, ByteOrder.LITTLE_ENDIAN);
            if (dueNs >= warmNs)
            {
                record(System.nanoTime() - startNs - dueNs);
            }
        }

        void record(final long ns)
        {
            final int shift = Math.max(0, 53 - Long.numberOfLeadingZeros(ns));
            counts[(int)Math.min(counts.length - 1, (long)STEPS / 2 * shift + (ns >> shift))]++;
            count++;
        }

        public String toString()
        {
            final StringBuilder text = new StringBuilder();
            for (int slot = 0; slot < counts.length; slot++)
            {
                if (counts[slot] > 0)
                {
                    final int shift = Math.max(0, slot / (STEPS / 2) - 1);
                    text.append(text.length() == 0 ? "" : ",");
                    text.append((long)(slot - STEPS / 2 * shift) << shift).append(':').append(counts[slot]);
                }
            }
            return text.toString();
        }
    }
}
