// The client of Aeron's tutorial, for customers 7 and 8, one after the other: it bids once, and prints the answer.
//
// Arguments: ingress endpoints, directory of a driver. Its own main has fixed ports and random prices, so its bidding is called from here.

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
