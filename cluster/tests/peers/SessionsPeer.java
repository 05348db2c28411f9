// Runs three sessions of Aeron's cluster client that share one egress endpoint and have no ingress
// endpoints.
//
// Arguments: the ingress channel, the egress channel and the driver directory.
//
// Prints READY, and then reads one leadership term id per line. Each session waits until it knows
// that term, sends a bid, and must receive only its own answer. The oldest session is then replaced
// by a new one, and the program prints ANSWERED.

import io.aeron.Aeron;
import io.aeron.cluster.client.AeronCluster;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import org.agrona.concurrent.UnsafeBuffer;

import java.util.ArrayDeque;
import java.util.Scanner;

public class SessionsPeer
{
    private static final UnsafeBuffer BID = new UnsafeBuffer(new byte[32]);
    private static long bidder;

    public static void main(final String[] args) throws Exception
    {
        try (MediaDriver driver = MediaDriver.launch(new MediaDriver.Context()
                .aeronDirectoryName(args[2]).threadingMode(ThreadingMode.SHARED).dirDeleteOnShutdown(true));
            Aeron aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(args[2])))
        {
            final ArrayDeque<AeronCluster> sessions = new ArrayDeque<>();
            while (sessions.size() < 3)
            {
                sessions.add(connect(aeron, args));
            }
            System.out.println("READY");
            for (final Scanner terms = new Scanner(System.in); terms.hasNextLine();)
            {
                final long term = Long.parseLong(terms.nextLine());
                for (final AeronCluster session : sessions)
                {
                    bidder = session.clusterSessionId();
                    BID.putLong(0, BID.getLong(0) + 1);
                    for (boolean isSent = false; 0 != bidder; Thread.sleep(1))
                    {
                        sessions.forEach(AeronCluster::pollEgress);
                        isSent = isSent || session.leadershipTermId() >= term && session.offer(BID, 0, 32) > 0;
                    }
                }
                sessions.remove().close();
                sessions.add(connect(aeron, args));
                System.out.println("ANSWERED");
            }
        }
    }

    private static AeronCluster connect(final Aeron aeron, final String[] args)
    {
        return AeronCluster.connect(ClientContexts.withLongTimeouts()
            .aeron(aeron)
            .ingressChannel(args[0])
            .egressChannel(args[1])
            .egressListener((session, timestamp, buffer, offset, length, header) ->
            {
                if (session != bidder || buffer.getLong(offset) != BID.getLong(0))
                {
                    System.out.println("WRONG answer " + buffer.getLong(offset) + " for session " + session);
                }
                bidder = 0;
            }));
    }
}
