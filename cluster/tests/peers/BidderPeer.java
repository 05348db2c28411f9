// Runs Aeron's cluster client as an auction bidder, for tests of our cluster (05 §10.4).
//
// Arguments: the ingress endpoints, the number of bids and the driver directory. If the endpoints
// are "ipc", the directory must be that of the leader's running driver. With "attach" as a fourth
// argument, the client uses the driver that runs in the directory.
//
// Prints READY once connected, AT <n> after each tenth of the answers, and DONE <answers> <bytes>
// at the end. Bids have 32 to 288 bytes, and at most 64 are in flight. Unanswered bids are resent
// after a leader change. Answers must arrive in order.

import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.client.EgressListener;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.logbuffer.Header;
import org.agrona.DirectBuffer;
import org.agrona.ExpandableArrayBuffer;
import org.agrona.concurrent.BackoffIdleStrategy;
import org.agrona.concurrent.IdleStrategy;

import java.nio.ByteOrder;

public class BidderPeer implements EgressListener
{
    private static final long FIRST_ID = 7L << 32;
    private static final int WINDOW = 64;
    private final int bids;
    private int answered;
    private int next;
    private long bytes;

    BidderPeer(final int bids)
    {
        this.bids = bids;
    }

    public static void main(final String[] args) throws Exception
    {
        final BidderPeer bidder = new BidderPeer(Integer.parseInt(args[1]));
        final MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(args[2])
            .threadingMode(ThreadingMode.SHARED)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        final boolean isIpc = args[0].equals("ipc");
        try (MediaDriver embedded = isIpc || args.length > 3 ? null : MediaDriver.launch(driver);
            AeronCluster cluster = AeronCluster.connect(ClientContexts.withLongTimeouts()
                .aeronDirectoryName(args[2])
                .ingressChannel(isIpc ? "aeron:ipc" : "aeron:udp?term-length=64k")
                .ingressEndpoints(isIpc ? null : args[0])
                .egressChannel(isIpc ? "aeron:ipc" : "aeron:udp?endpoint=127.0.0.1:0")
                .egressListener(bidder)))
        {
            say("READY " + cluster.leaderMemberId());
            bidder.bid(cluster);
            say("DONE " + bidder.answered + " " + bidder.bytes);
        }
    }

    void bid(final AeronCluster cluster)
    {
        final ExpandableArrayBuffer buffer = new ExpandableArrayBuffer();
        final IdleStrategy idle = new BackoffIdleStrategy();
        while (answered < bids)
        {
            int work = cluster.pollEgress();
            if (next < bids && next < answered + WINDOW)
            {
                final int length = 32 + next % 257;
                buffer.setMemory(0, length, (byte)next);
                buffer.putLong(0, FIRST_ID + next, ByteOrder.LITTLE_ENDIAN);
                buffer.putLong(8, 7, ByteOrder.LITTLE_ENDIAN);
                buffer.putLong(16, next, ByteOrder.LITTLE_ENDIAN);
                if (cluster.offer(buffer, 0, length) > 0)
                {
                    next++;
                    work++;
                }
            }
            if (cluster.isClosed())
            {
                throw new IllegalStateException("closed after " + answered + " answers");
            }
            idle.idle(work);
        }
    }

    public void onMessage(
        final long clusterSessionId,
        final long timestamp,
        final DirectBuffer buffer,
        final int offset,
        final int length,
        final Header header)
    {
        final long number = buffer.getLong(offset, ByteOrder.LITTLE_ENDIAN) - FIRST_ID;
        if (number > answered)
        {
            throw new IllegalStateException("answer " + number + " where " + answered + " was next");
        }
        if (number == answered)
        {
            final int expected = Math.max(40, 32 + answered % 257);
            if (length != expected)
            {
                throw new IllegalStateException("answer " + number + " of " + length + " bytes");
            }
            answered++;
            bytes += length;
            if (answered % (bids / 10) == 0)
            {
                say("AT " + answered);
            }
        }
    }

    public void onNewLeader(
        final long clusterSessionId, final long leadershipTermId, final int leaderMemberId, final String ingressEndpoints)
    {
        next = answered;
    }

    private static void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }
}
