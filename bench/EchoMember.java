// A member of an Aeron cluster with an echo service, to compare with `taranis node --echo`.
//
//   EchoMember ID HOST,HOST,HOST
//
// It has the ports, term lengths, sync level and frame checksums of `taranis cluster init-config`, and keeps
// its data in `java-ID` below the working directory. All else has Aeron's defaults, which Aeron's system properties change.
// Ctrl-C stops it.

import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.Publication;
import io.aeron.archive.Archive;
import io.aeron.archive.checksum.Checksums;
import io.aeron.cluster.ClusteredMediaDriver;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.logbuffer.Header;
import org.agrona.CloseHelper;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.ShutdownSignalBarrier;

import java.io.File;
import java.util.StringJoiner;

public class EchoMember implements ClusteredService
{
    private Cluster cluster;

    public static void main(final String[] args)
    {
        final String[] hosts = args.length == 2 ? args[1].split(",") : new String[0];
        if (hosts.length == 0 || !args[0].matches("[0-9]") || Integer.parseInt(args[0]) >= hosts.length)
        {
            System.err.println("usage: EchoMember ID HOST,HOST,HOST, where ID is this member's place in the list, from 0");
            System.exit(2);
        }
        final int id = Integer.parseInt(args[0]);
        final StringJoiner members = new StringJoiner("|");
        for (int member = 0; member < hosts.length; member++)
        {
            members.add(member + ",@:9002,@:9003,@:9004,@:0,@:9005".replace("@", hosts[member]));
        }
        final String own = "aeron:udp?endpoint=" + hosts[id];
        final File clusterDir = new File("java-" + id, "cluster");

        final ClusteredMediaDriver member = ClusteredMediaDriver.launch(
            new MediaDriver.Context().dirDeleteOnShutdown(true),
            new Archive.Context()
                .archiveDir(new File("java-" + id, "archive"))
                .fileSyncLevel(1)
                .catalogFileSyncLevel(1)
                .recordChecksum(Checksums.crc32c())
                .controlChannel(own + ":9005")
                .replicationChannel(own + ":0"),
            new ConsensusModule.Context()
                .clusterDir(clusterDir)
                .clusterMemberId(id)
                .clusterMembers(members.toString())
                .ingressChannel(System.getProperty("aeron.cluster.ingress.channel", "aeron:udp"))
                .egressChannel(System.getProperty("aeron.cluster.egress.channel", "aeron:udp?term-length=1m"))
                .replicationChannel(own + ":0"));
        final ClusteredServiceContainer service = ClusteredServiceContainer.launch(
            new ClusteredServiceContainer.Context().clusterDir(clusterDir).clusteredService(new EchoMember()));
        final ShutdownSignalBarrier barrier = new ShutdownSignalBarrier();
        System.out.println("member " + id + " has started");
        barrier.await();
        // In later versions of Agrona, the barrier delays the exit until it is closed.
        CloseHelper.closeAll(service, member, (Object)barrier instanceof AutoCloseable it ? it : null);
    }

    public void onStart(final Cluster cluster, final Image snapshotImage)
    {
        this.cluster = cluster;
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
        while (session != null && isTemporary(session.offer(buffer, offset, length)))
        {
            cluster.idleStrategy().idle();
        }
    }

    /** A client that has gone is not waited for, because that would stop the service. */
    private static boolean isTemporary(final long result)
    {
        return result == Publication.BACK_PRESSURED || result == Publication.ADMIN_ACTION;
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
