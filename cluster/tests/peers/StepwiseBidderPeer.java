// Runs Aeron's cluster client as a bidder that sends one bid for each line of its input.
//
// Arguments: the ingress endpoints, the egress channel and the directory of a running driver.
//
// Prints READY once connected. Each line of input is a bid id. The bid is resent until it is
// answered, and then its sequence number is printed. The program fails if its session ends.

import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.client.EgressListener;
import io.aeron.logbuffer.Header;
import org.agrona.DirectBuffer;
import org.agrona.ExpandableArrayBuffer;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteOrder;

public class StepwiseBidderPeer implements EgressListener
{
    private static final long RESEND_NS = 500_000_000L;
    private static final int BID_LENGTH = 24;
    private long id;
    private long number;

    public static void main(final String[] args) throws Exception
    {
        final StepwiseBidderPeer bidder = new StepwiseBidderPeer();
        try (AeronCluster cluster = AeronCluster.connect(ClientContexts.withLongTimeouts()
            .aeronDirectoryName(args[2])
            .ingressChannel("aeron:udp?term-length=64k")
            .ingressEndpoints(args[0])
            .egressChannel(args[1])
            .egressListener(bidder)))
        {
            say("READY");
            final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine())
            {
                say(Long.toString(bidder.bid(cluster, Long.parseLong(line))));
            }
        }
    }

    long bid(final AeronCluster cluster, final long bidId) throws InterruptedException
    {
        final ExpandableArrayBuffer buffer = new ExpandableArrayBuffer();
        buffer.putLong(0, bidId, ByteOrder.LITTLE_ENDIAN);
        buffer.putLong(8, 1, ByteOrder.LITTLE_ENDIAN);
        buffer.putLong(16, 1, ByteOrder.LITTLE_ENDIAN);
        id = bidId;
        number = 0;
        long dueNs = System.nanoTime();
        while (number == 0)
        {
            if (cluster.isClosed())
            {
                throw new IllegalStateException("the session has ended at bid " + bidId);
            }
            if (System.nanoTime() - dueNs >= 0 && cluster.offer(buffer, 0, BID_LENGTH) > 0)
            {
                dueNs = System.nanoTime() + RESEND_NS;
            }
            Thread.sleep(1);
            cluster.pollEgress();
        }
        return number;
    }

    public void onMessage(
        final long clusterSessionId,
        final long timestamp,
        final DirectBuffer buffer,
        final int offset,
        final int length,
        final Header header)
    {
        if (buffer.getLong(offset, ByteOrder.LITTLE_ENDIAN) == id)
        {
            number = buffer.getLong(offset + 32, ByteOrder.LITTLE_ENDIAN);
        }
    }

    private static void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }
}
