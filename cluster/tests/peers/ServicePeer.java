// Runs Aeron's service container for a Taranis node that has no service.
//
// The service echoes every message, padded to 40 bytes. Each message also schedules a timer, which
// sends a service message to the cluster. If a node has several services, only service 0 answers
// clients.
//
// Arguments: the node's Aeron directory, its cluster directory, and optionally the service id
// (default 0). Exits when standard input closes. Prints:
//   READY <n>     when the service starts, from a snapshot taken after n messages
//   APPLIED <n>   after every thousand client messages
//   TIMERS <n>    after every thousand of its own service messages
//   WRONG <what>  for a timer or message that arrives twice, too early or out of order

import io.aeron.ExclusivePublication;
import io.aeron.FragmentAssembler;
import io.aeron.Image;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.logbuffer.Header;
import org.agrona.DirectBuffer;
import org.agrona.ExpandableArrayBuffer;

import java.io.File;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.Map;

public class ServicePeer
{
    public static void main(final String[] args) throws Exception
    {
        final int serviceId = args.length > 2 ? Integer.parseInt(args[2]) : 0;
        final ClusteredServiceContainer.Context context = new ClusteredServiceContainer.Context()
            .aeronDirectoryName(args[0])
            .clusterDir(new File(args[1]))
            .serviceId(serviceId)
            .archiveContext(new AeronArchive.Context()
                .controlRequestChannel("aeron:ipc?term-length=64k")
                .controlResponseChannel("aeron:ipc?term-length=64k"))
            .clusteredService(new Echo(serviceId));
        try (ClusteredServiceContainer container = ClusteredServiceContainer.launch(context))
        {
            while (System.in.read() >= 0)
            {
                // Ignore the input, and run until it closes.
            }
        }
    }

    private static void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }

    static class Echo implements ClusteredService
    {
        /**
         * All services share one space of correlation ids, so an id modulo this value is its
         * service's id.
         */
        private static final long IDS = 16;
        private static final long CANCELLED = 1L << 60;
        private static final long YEAR_2100 = 4_102_444_800_000L;
        private final int serviceId;
        private final ExpandableArrayBuffer answer = new ExpandableArrayBuffer();
        private Cluster cluster;
        private int applied;
        private final Map<Long, Long> deadlines = new HashMap<>();
        private final ArrayDeque<Long> sent = new ArrayDeque<>();
        private long arrived;

        Echo(final int serviceId)
        {
            this.serviceId = serviceId;
        }

        public void onStart(final Cluster cluster, final Image snapshotImage)
        {
            this.cluster = cluster;
            if (null != snapshotImage)
            {
                final FragmentAssembler assembler = new FragmentAssembler(
                    (buffer, offset, length, header) -> load(buffer, offset));
                while (!snapshotImage.isEndOfStream())
                {
                    cluster.idleStrategy().idle(snapshotImage.poll(assembler, 10));
                }
            }
            say("READY " + applied);
        }

        private void load(final DirectBuffer buffer, final int offset)
        {
            applied = buffer.getInt(offset);
            arrived = buffer.getLong(offset + 4);
            final int timers = buffer.getInt(offset + 12);
            int at = offset + 16;
            for (int i = 0; i < timers; i++, at += 16)
            {
                deadlines.put(buffer.getLong(at), buffer.getLong(at + 8));
            }
            for (int left = buffer.getInt(at); left > 0; left--)
            {
                sent.add(buffer.getLong(at + 4));
                at += 8;
            }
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
            if (null == session)
            {
                onOwnMessage(buffer.getLong(offset));
                return;
            }
            answer.setMemory(0, 40, (byte)0);
            answer.putBytes(0, buffer, offset, length);
            while (serviceId == 0 && session.offer(answer, 0, Math.max(40, length)) < 0)
            {
                cluster.idleStrategy().idle();
            }
            applied++;
            if (applied % 1000 == 0)
            {
                say("APPLIED " + applied);
                // This timer stays pending in all later snapshots.
                schedule(-applied * IDS + serviceId, YEAR_2100);
            }
            final long deadline = timestamp + applied * 7919L % 200;
            final long id = applied * IDS + serviceId;
            deadlines.put(id, deadline);
            schedule(id, deadline);
            // A second timer is scheduled, rescheduled and cancelled.
            schedule(CANCELLED + id, deadline + 60_000);
            schedule(CANCELLED + id, deadline + 30_000);
            while (!cluster.cancelTimer(CANCELLED + id))
            {
                cluster.idleStrategy().idle();
            }
        }

        public void onTimerEvent(final long correlationId, final long timestamp)
        {
            if (correlationId % IDS != serviceId)
            {
                return;
            }
            final Long deadline = deadlines.remove(correlationId);
            if (null == deadline || timestamp < deadline)
            {
                say("WRONG timer " + correlationId + " at " + timestamp + ", deadline " + deadline);
                return;
            }
            answer.putLong(0, correlationId);
            while (cluster.offer(answer, 0, 8) < 0)
            {
                cluster.idleStrategy().idle();
            }
            sent.add(correlationId);
        }

        private void schedule(final long correlationId, final long deadline)
        {
            while (!cluster.scheduleTimer(correlationId, deadline))
            {
                cluster.idleStrategy().idle();
            }
        }

        private void onOwnMessage(final long correlationId)
        {
            if (correlationId % IDS != serviceId)
            {
                return;
            }
            final Long next = sent.poll();
            if (null == next || next != correlationId)
            {
                say("WRONG message " + correlationId + " where " + next + " is next");
            }
            if (++arrived % 1000 == 0)
            {
                say("TIMERS " + arrived);
            }
        }

        public void onTakeSnapshot(final ExclusivePublication snapshotPublication)
        {
            final ExpandableArrayBuffer state = new ExpandableArrayBuffer();
            state.putInt(0, applied);
            state.putLong(4, arrived);
            state.putInt(12, deadlines.size());
            int at = 16;
            for (final Map.Entry<Long, Long> timer : deadlines.entrySet())
            {
                state.putLong(at, timer.getKey());
                state.putLong(at + 8, timer.getValue());
                at += 16;
            }
            state.putInt(at, sent.size());
            at += 4;
            for (final long correlationId : sent)
            {
                state.putLong(at, correlationId);
                at += 8;
            }
            while (snapshotPublication.offer(state, 0, at) < 0)
            {
                cluster.idleStrategy().idle();
            }
        }

        public void onRoleChange(final Cluster.Role newRole)
        {
        }

        public void onTerminate(final Cluster cluster)
        {
        }
    }
}
