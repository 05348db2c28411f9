// Runs a complete Aeron cluster member with the auction service, on the directories and addresses
// of a Taranis node.
//
// Argument: the node's TOML configuration file, with the sections driver, archive and cluster. With
// service = "none", the service runs in a separate process. Shuts down cleanly on a signal or when
// the cluster terminates.

import io.aeron.Counter;
import io.aeron.ExclusivePublication;
import io.aeron.FragmentAssembler;
import io.aeron.Image;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.ArchivingMediaDriver;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.MillisecondClusterClock;
import io.aeron.cluster.NanosecondClusterClock;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.logbuffer.Header;
import org.agrona.CloseHelper;
import org.agrona.DirectBuffer;
import org.agrona.ErrorHandler;
import org.agrona.ExpandableArrayBuffer;
import org.agrona.concurrent.BackoffIdleStrategy;
import org.agrona.concurrent.IdleStrategy;
import org.agrona.concurrent.ShutdownSignalBarrier;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.LocalTime;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public class MemberPeer
{
    static final String LOCAL = "aeron:ipc?term-length=64k";

    public static void main(final String[] args) throws Exception
    {
        final String toml = Files.readString(Path.of(args[0]));
        final String driverDir = value(toml, "driver", "dir");
        final File archiveDir = new File(value(toml, "archive", "dir"));
        final File clusterDir = new File(value(toml, "cluster", "dir"));
        final int memberId = Integer.parseInt(value(toml, "cluster", "member_id"));
        final String members = value(toml, "cluster", "members");
        final ShutdownSignalBarrier barrier = new ShutdownSignalBarrier();
        // A failing test prints these errors.
        final ErrorHandler complain = (error) -> System.err.println(LocalTime.now() + " " + error);
        final DriverIdle driverIdle = new DriverIdle();
        final MediaDriver.Context driver = new MediaDriver.Context()
            // Response channels are experimental before Aeron 1.48.
            .enableExperimentalFeatures(true)
            .aeronDirectoryName(driverDir)
            .threadingMode(ThreadingMode.SHARED)
            .sharedIdleStrategy(driverIdle)
            .termBufferSparseFile(true)
            .publicationTermBufferLength(1024 * 1024)
            .ipcTermBufferLength(1024 * 1024)
            .errorHandler(complain)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        final Archive.Context archive = new Archive.Context()
            .aeronDirectoryName(driverDir)
            .archiveDir(archiveDir)
            .segmentFileLength(4 * 1024 * 1024)
            .errorHandler(complain)
            .controlChannel("aeron:udp?endpoint=" + members.split("\\|")[memberId].split(",")[5])
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .threadingMode(ArchiveThreadingMode.SHARED);
        final ConsensusModule.Context module = new ConsensusModule.Context()
            .aeronDirectoryName(driverDir)
            .clusterDir(clusterDir)
            .errorHandler(complain)
            .clusterMemberId(memberId)
            .clusterMembers(members)
            .clusterClock(toml.contains("time_unit = \"ns\"") ? new NanosecondClusterClock() : new MillisecondClusterClock())
            .ingressChannel("aeron:udp?term-length=64k")
            .logChannel(value(toml, "cluster", "log_channel"))
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .leaderHeartbeatTimeoutNs(nanos(value(toml, "cluster", "leader_heartbeat_timeout")))
            .startupCanvassTimeoutNs(nanos(value(toml, "cluster", "startup_canvass_timeout")))
            .electionTimeoutNs(nanos(value(toml, "cluster", "election_timeout")))
            .terminationHook(barrier::signalAll)
            .archiveContext(local(driverDir));
        final ClusteredServiceContainer.Context container = new ClusteredServiceContainer.Context()
            .aeronDirectoryName(driverDir)
            .clusterDir(clusterDir)
            .archiveContext(local(driverDir))
            // The service stops before its consensus module sends TerminationAck, so the service
            // must not end the process.
            .terminationHook(() -> {})
            .errorHandler(complain)
            .clusteredService(new Auction());
        final ArchivingMediaDriver below = ArchivingMediaDriver.launch(driver, archive);
        final ConsensusModule consensus = ConsensusModule.launch(module);
        final ClusteredServiceContainer service =
            toml.contains("service = \"none\"") ? null : ClusteredServiceContainer.launch(container);
        barrier.await();
        driverIdle.awaitAllSent();
        consensus.close();
        CloseHelper.close(service);
        below.close();
        // After a signal, the JVM would otherwise exit with a failure status.
        Runtime.getRuntime().halt(0);
    }

    /**
     * Counts the driver's empty duty cycles. A follower offers TerminationAck only once, just before it ends, and a
     * driver that is closed at once may never send it.
     */
    static class DriverIdle implements IdleStrategy
    {
        private final IdleStrategy backoff = new BackoffIdleStrategy(10, 20, 1_000, 1_000_000);
        private volatile long emptyCycles;

        /** Waits for a whole empty duty cycle. A driver under load may have none, so the wait is bounded. */
        void awaitAllSent()
        {
            final long wanted = emptyCycles + 2;
            final long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(2);
            while (emptyCycles < wanted && System.nanoTime() < deadline)
            {
                Thread.yield();
            }
        }

        public void idle(final int workCount)
        {
            if (workCount == 0)
            {
                emptyCycles++;
            }
            backoff.idle(workCount);
        }

        public void idle()
        {
            idle(0);
        }

        public void reset()
        {
            backoff.reset();
        }
    }

    static AeronArchive.Context local(final String driverDir)
    {
        return new AeronArchive.Context()
            .aeronDirectoryName(driverDir)
            .controlRequestChannel(LOCAL)
            .controlResponseChannel(LOCAL);
    }

    static long nanos(final String text)
    {
        return text.endsWith("ms") ?
            TimeUnit.MILLISECONDS.toNanos(Long.parseLong(text.substring(0, text.length() - 2))) :
            TimeUnit.SECONDS.toNanos(Long.parseLong(text.substring(0, text.length() - 1)));
    }

    static String value(final String toml, final String section, final String key)
    {
        final Matcher matcher = Pattern.compile("(?m)^" + key + " = \"?([^\"\\n]*)\"?$")
            .matcher(toml.substring(toml.indexOf("[" + section + "]")));
        if (!matcher.find())
        {
            throw new IllegalArgumentException(section + "." + key);
        }
        return matcher.group(1);
    }

    /**
     * A port of the example auction with the same messages and snapshot format. It supports bid ids
     * that are not tied to a session, and remembers all of them.
     */
    static class Auction implements ClusteredService
    {
        private static final int[] COUNTERS = { 1202, 1203, 1201 };
        private static final String[] LABELS = { "digest of all bids", "log position", "bids" };
        private static final int HEAD_LENGTH = 48;
        private static final int BIDS_OF_A_PIECE = 1000;
        private static final long TIMEOUT_NS = TimeUnit.SECONDS.toNanos(1);
        private final Counter[] counters = new Counter[COUNTERS.length];
        private final ExpandableArrayBuffer answer = new ExpandableArrayBuffer();
        /**
         * The number of each applied bid by its id. The number is negative if the bid was not the
         * best one when it was applied.
         */
        private final Map<Long, Long> applied = new LinkedHashMap<>();
        private Cluster cluster;
        private long winner = -1;
        private long bestPrice;
        private long count;
        private long digest;
        private long position;
        private long bidPosition;

        public void onStart(final Cluster cluster, final Image snapshotImage)
        {
            this.cluster = cluster;
            for (int i = 0; i < COUNTERS.length; i++)
            {
                counters[i] = cluster.aeron().addCounter(COUNTERS[i], "auction: " + LABELS[i]);
            }
            if (null != snapshotImage)
            {
                final FragmentAssembler assembler = new FragmentAssembler(
                    (buffer, offset, length, header) -> load(buffer, offset, length));
                while (!snapshotImage.isEndOfStream() && !snapshotImage.isClosed())
                {
                    cluster.idleStrategy().idle(snapshotImage.poll(assembler, 10));
                }
            }
            show();
        }

        private void load(final DirectBuffer buffer, final int offset, final int length)
        {
            if (length == HEAD_LENGTH && count == 0)
            {
                winner = buffer.getLong(offset);
                bestPrice = buffer.getLong(offset + 8);
                count = buffer.getLong(offset + 16);
                digest = buffer.getLong(offset + 24);
                position = buffer.getLong(offset + 32);
                bidPosition = buffer.getLong(offset + 40);
                return;
            }
            for (int at = offset; at < offset + length; at += 16)
            {
                applied.put(buffer.getLong(at), buffer.getLong(at + 8));
            }
        }

        public void onTakeSnapshot(final ExclusivePublication snapshot)
        {
            final ExpandableArrayBuffer piece = new ExpandableArrayBuffer();
            final long[] head = { winner, bestPrice, count, digest, position, bidPosition };
            int at = 0;
            for (final long number : head)
            {
                piece.putLong(at, number);
                at += 8;
            }
            write(snapshot, piece, at);
            at = 0;
            for (final Map.Entry<Long, Long> bid : applied.entrySet())
            {
                piece.putLong(at, bid.getKey());
                piece.putLong(at + 8, bid.getValue());
                at += 16;
                if (at == 16 * BIDS_OF_A_PIECE)
                {
                    write(snapshot, piece, at);
                    at = 0;
                }
            }
            if (at > 0)
            {
                write(snapshot, piece, at);
            }
        }

        private void write(final ExclusivePublication snapshot, final DirectBuffer piece, final int length)
        {
            while (snapshot.offer(piece, 0, length) < 0)
            {
                cluster.idleStrategy().idle();
            }
        }

        public void onSessionMessage(
            final ClientSession session,
            final long timestamp,
            final DirectBuffer buffer,
            final int offset,
            final int length,
            final Header header)
        {
            if (cluster.logPosition() <= position)
            {
                throw new IllegalStateException("a message came again");
            }
            position = cluster.logPosition();
            final long bidId = buffer.getLong(offset);
            final long number = applied.computeIfAbsent(bidId, (id) -> bid(id, buffer, offset, length));
            answer.setMemory(0, Math.max(40, length), (byte)0);
            answer.putLong(0, bidId);
            answer.putLong(8, winner);
            answer.putLong(16, bestPrice);
            answer.putByte(24, (byte)(number > 0 ? 1 : 0));
            answer.putLong(32, Math.abs(number));
            final long deadline = System.nanoTime() + TIMEOUT_NS;
            while (session.offer(answer, 0, Math.max(40, length)) < 0)
            {
                if (System.nanoTime() > deadline)
                {
                    session.close();
                    return;
                }
                cluster.idleStrategy().idle();
            }
        }

        private long bid(final long bidId, final DirectBuffer buffer, final int offset, final int length)
        {
            final long price = buffer.getLong(offset + 16);
            final boolean isAccepted = price > bestPrice;
            if (isAccepted)
            {
                bestPrice = price;
                winner = buffer.getLong(offset + 8);
            }
            count++;
            mix(count);
            mix(bidId);
            mix(length);
            for (int at = 0; at < length; at += 8)
            {
                long word = 0;
                for (int i = Math.min(8, length - at) - 1; i >= 0; i--)
                {
                    word = word << 8 | buffer.getByte(offset + at + i) & 0xFF;
                }
                mix(word);
            }
            bidPosition = position;
            show();
            return isAccepted ? count : -count;
        }

        private void mix(final long word)
        {
            digest = (Long.rotateLeft(digest, 5) ^ word) * 0x517C_C1B7_2722_0A95L;
        }

        /**
         * Updates the counters. The count is stored last, so a reader finds the others at least as
         * new.
         */
        private void show()
        {
            counters[0].setOrdered(digest);
            counters[1].setOrdered(bidPosition);
            counters[2].setOrdered(count);
        }

        public void onSessionOpen(final ClientSession session, final long timestamp)
        {
        }

        public void onSessionClose(final ClientSession session, final long timestamp, final CloseReason closeReason)
        {
        }

        public void onTimerEvent(final long correlationId, final long timestamp)
        {
        }

        public void onRoleChange(final Cluster.Role newRole)
        {
        }

        public void onTerminate(final Cluster cluster)
        {
        }
    }
}
