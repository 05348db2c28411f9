// Runs a single-node Aeron cluster with an echo service, for tests of our cluster client.
//
// Arguments: a directory, and optionally `guarded` to require authentication. Prints READY <ingress
// endpoints> once the node is the leader. Exits when standard input closes.

import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusteredMediaDriver;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.logbuffer.Header;
import io.aeron.security.Authenticator;
import io.aeron.security.SessionProxy;
import org.agrona.DirectBuffer;

import java.io.File;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;

public class ClusterPeer
{
    public static void main(final String[] args) throws Exception
    {
        final String aeronDirectory = args[0] + "/driver";
        final String[] ports = System.getProperty("free.ports").split(",");
        final String host = "127.0.0.1:";
        final String members = "0," + host + ports[0] + "," + host + ports[1] + "," + host + ports[2] + "," +
            host + ports[3] + "," + host + ports[4];
        final String archiveChannel = "aeron:udp?endpoint=" + host + ports[4];
        final MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(aeronDirectory)
            .threadingMode(ThreadingMode.SHARED)
            .publicationTermBufferLength(1024 * 1024)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        final Archive.Context archive = new Archive.Context()
            .aeronDirectoryName(aeronDirectory)
            .archiveDir(new File(args[0], "archive"))
            .controlChannel(archiveChannel)
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .threadingMode(ArchiveThreadingMode.SHARED);
        final AeronArchive.Context local = new AeronArchive.Context()
            .aeronDirectoryName(aeronDirectory)
            .controlRequestChannel("aeron:ipc?term-length=64k")
            .controlResponseChannel("aeron:ipc?term-length=64k");
        final ConsensusModule.Context module = new ConsensusModule.Context()
            .aeronDirectoryName(aeronDirectory)
            .clusterDir(new File(args[0], "cluster"))
            .clusterMemberId(0)
            .clusterMembers(members)
            .ingressChannel("aeron:udp?term-length=64k")
            .logChannel("aeron:udp?term-length=1m")
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .archiveContext(local.clone());
        final ClusteredServiceContainer.Context container = new ClusteredServiceContainer.Context()
            .aeronDirectoryName(aeronDirectory)
            .clusterDir(new File(args[0], "cluster"))
            .archiveContext(local.clone())
            .clusteredService(new Echo());
        if (args.length > 1)
        {
            module.authenticatorSupplier(Doorman::new);
        }
        try (ClusteredMediaDriver node = ClusteredMediaDriver.launch(driver, archive, module);
            ClusteredServiceContainer service = ClusteredServiceContainer.launch(container))
        {
            System.out.println("READY 0=" + host + ports[0]);
            System.out.flush();
            while (System.in.read() >= 0)
            {
                // Ignore the input, and run until it closes.
            }
        }
    }

    /**
     * An authenticator that accepts `ann:secret`, and challenges `bob` to append a word to his
     * name.
     */
    static class Doorman implements Authenticator
    {
        private final Map<Long, String> shown = new HashMap<>();

        public void onConnectRequest(final long sessionId, final byte[] credentials, final long nowMs)
        {
            shown.put(sessionId, new String(credentials, StandardCharsets.US_ASCII));
        }

        public void onChallengeResponse(final long sessionId, final byte[] credentials, final long nowMs)
        {
            shown.put(sessionId, new String(credentials, StandardCharsets.US_ASCII));
        }

        public void onConnectedSession(final SessionProxy session, final long nowMs)
        {
            final String who = shown.get(session.sessionId());
            if ("bob".equals(who))
            {
                session.challenge("word".getBytes(StandardCharsets.US_ASCII));
            }
            else
            {
                decide(session, "ann:secret".equals(who));
            }
        }

        public void onChallengedSession(final SessionProxy session, final long nowMs)
        {
            final String who = shown.get(session.sessionId());
            if (!"bob".equals(who))
            {
                decide(session, "bob:word".equals(who));
            }
        }

        private static void decide(final SessionProxy session, final boolean isKnown)
        {
            if (isKnown)
            {
                session.authenticate("known".getBytes(StandardCharsets.US_ASCII));
            }
            else
            {
                session.reject();
            }
        }
    }

    static class Echo implements ClusteredService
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
}
