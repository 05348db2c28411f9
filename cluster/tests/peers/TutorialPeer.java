// Runs the client of Aeron's tutorial for customer 7 and then customer 8. Each bids once and prints
// the answer.
//
// Arguments: the ingress endpoints and a driver directory. The tutorial's `main` uses fixed ports
// and random prices, so this program calls its bidding method directly.

import io.aeron.cluster.client.AeronCluster;
import io.aeron.samples.cluster.tutorial.BasicAuctionClusterClient;

import java.lang.reflect.Method;

public class TutorialPeer
{
    public static void main(final String[] args) throws Exception
    {
        final Method bid = BasicAuctionClusterClient.class.getDeclaredMethod("sendBid", AeronCluster.class, long.class);
        bid.setAccessible(true);
        for (long customer = 7; customer <= 8; customer++)
        {
            final BasicAuctionClusterClient client = new BasicAuctionClusterClient(customer, 1, 1);
            try (AeronCluster cluster = AeronCluster.connect(new AeronCluster.Context()
                .aeronDirectoryName(args[1])
                .ingressChannel("aeron:udp")
                .ingressEndpoints(args[0])
                .egressChannel("aeron:udp?endpoint=127.0.0.1:0")
                .messageTimeoutNs(30_000_000_000L)
                .egressListener(client)))
            {
                bid.invoke(client, cluster, 100 * customer);
                while (cluster.pollEgress() == 0 && !cluster.isClosed())
                {
                    Thread.sleep(1);
                }
            }
        }
    }
}
