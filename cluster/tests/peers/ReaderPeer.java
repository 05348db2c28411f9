// Reads the auction with Aeron's cluster client, through a session for queries (09 §19.4 Q 5).
//
// Arguments: the ingress endpoints, the number of bids and the driver directory.
//
// After each bid on one session, it reads the number of bids on the other. It then sends a query
// that the service rejects, and prints REJECTED <detail>. It prints DONE <reads> at the end.

import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.client.EgressListener;
import io.aeron.cluster.codecs.EventCode;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.logbuffer.Header;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.BackoffIdleStrategy;
import org.agrona.concurrent.IdleStrategy;
import org.agrona.concurrent.UnsafeBuffer;

import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;

public class ReaderPeer implements EgressListener
{
    private final IdleStrategy idle = new BackoffIdleStrategy();
    private String received;

    public static void main(final String[] args) throws Exception
    {
        final ReaderPeer peer = new ReaderPeer();
        final int bids = Integer.parseInt(args[1]);
        final MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(args[2])
            .threadingMode(ThreadingMode.SHARED)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        try (MediaDriver embedded = MediaDriver.launch(driver);
            AeronCluster writer = peer.connect(args, "aeron:udp?endpoint=127.0.0.1:0", 102);
            AeronCluster reader = peer.connect(args, "aeron:udp?endpoint=127.0.0.1:0|alias=queries", 103))
        {
            say("READY");
            final UnsafeBuffer bid = new UnsafeBuffer(new byte[24]);
            for (int count = 1; count <= bids; count++)
            {
                bid.putLong(0, count, ByteOrder.LITTLE_ENDIAN);
                peer.call(writer, bid);
                final String read = peer.call(reader, text("bids"));
                if (!read.equals(Integer.toString(count)))
                {
                    throw new IllegalStateException("read " + read + " after " + count + " bids");
                }
            }
            // As a message, this bid would count.
            bid.putLong(0, bids + 1, ByteOrder.LITTLE_ENDIAN);
            peer.call(reader, bid);
            say("REJECTED " + peer.call(reader, text("colour")));
            say("DONE " + peer.call(reader, text("bids")));
        }
    }

    private AeronCluster connect(final String[] args, final String egressChannel, final int streamId)
    {
        return AeronCluster.connect(ClientContexts.withLongTimeouts()
            .aeronDirectoryName(args[2])
            .ingressChannel("aeron:udp?term-length=64k")
            .ingressEndpoints(args[0])
            .egressChannel(egressChannel)
            .egressStreamId(streamId)
            .egressListener(this));
    }

    private String call(final AeronCluster cluster, final DirectBuffer message)
    {
        received = null;
        boolean isSent = false;
        while (received == null)
        {
            if (cluster.isClosed())
            {
                throw new IllegalStateException("the session is closed");
            }
            isSent = isSent || cluster.offer(message, 0, message.capacity()) > 0;
            idle.idle(cluster.pollEgress());
        }
        return received;
    }

    public void onMessage(
        final long clusterSessionId,
        final long timestamp,
        final DirectBuffer buffer,
        final int offset,
        final int length,
        final Header header)
    {
        received = buffer.getStringWithoutLengthAscii(offset, length);
    }

    public void onSessionEvent(
        final long correlationId,
        final long clusterSessionId,
        final long leadershipTermId,
        final int leaderMemberId,
        final EventCode code,
        final String detail)
    {
        if (code != EventCode.OK)
        {
            received = code + " " + detail;
        }
    }

    private static DirectBuffer text(final String text)
    {
        return new UnsafeBuffer(text.getBytes(StandardCharsets.US_ASCII));
    }

    private static void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }
}
