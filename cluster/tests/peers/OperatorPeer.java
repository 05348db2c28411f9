// Runs Aeron's ClusterTool against our nodes, and sends them the messages of a standby node.
//
// Argument: the directory of a driver with an archive. Prints READY, and then reads one command per
// line. The output of each command ends with END.
//   sort|seed|invalidate|errors|plan|validate CLUSTER_DIR
//   purge RECORDING_ID
//   heartbeat CONSENSUS_ENDPOINT
//   standby CONSENSUS_ENDPOINT ARCHIVE_ENDPOINT CLUSTER_DIR SHIFT
// `standby` announces the newest snapshot in CLUSTER_DIR, with SHIFT added to its recording ids.

import io.aeron.Aeron;
import io.aeron.Publication;
import io.aeron.Subscription;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusterTool;
import io.aeron.cluster.RecordingLog;
import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.codecs.*;
import org.agrona.ExpandableArrayBuffer;

import java.io.File;
import java.util.Scanner;

public class OperatorPeer
{
    private static final String IPC = "aeron:ipc?term-length=64k";
    private static final int ANSWERS = 4711;
    private static final ExpandableArrayBuffer BUFFER = new ExpandableArrayBuffer();
    private static Aeron aeron;
    private static Subscription answers;

    public static void main(final String[] args) throws Exception
    {
        System.setProperty("aeron.dir", args[0]);
        System.setProperty("aeron.archive.control.channel", IPC);
        System.setProperty("aeron.archive.control.response.channel", IPC);
        System.setProperty("aeron.cluster.tool.timeout", "30s");
        System.out.println("READY");
        for (final Scanner lines = new Scanner(System.in); lines.hasNextLine();)
        {
            obey(lines.nextLine().split(" "));
            System.out.println("END");
        }
        System.exit(0);
    }

    private static void obey(final String[] words) throws Exception
    {
        final File directory = new File(words[1]);
        switch (words[0])
        {
            case "sort" -> ClusterTool.sortRecordingLog(directory);
            case "seed" -> ClusterTool.seedRecordingLogFromSnapshot(directory);
            case "invalidate" -> ClusterTool.invalidateLatestSnapshot(System.out, directory);
            case "errors" -> ClusterTool.errors(System.out, directory);
            case "plan" -> ClusterTool.recoveryPlan(System.out, directory, 1);
            // Use reflection, so that this file also compiles with releases before 1.51, which lack
            // the command.
            case "validate" -> ClusterTool.class
                .getMethod("validateRecordingLog", File.class, java.io.PrintStream.class)
                .invoke(null, directory, System.out);
            case "heartbeat" -> heartbeat(words[1]);
            case "standby" -> standby(words[1], words[2], new File(words[3]), Long.parseLong(words[4]));
            case "purge" ->
            {
                try (AeronArchive archive = AeronArchive.connect())
                {
                    archive.purgeRecording(Long.parseLong(words[1]));
                }
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    private static void heartbeat(final String member) throws Exception
    {
        send(member, new HeartbeatRequestEncoder()
            .wrapAndApplyHeader(BUFFER, 0, new MessageHeaderEncoder())
            .correlationId(7)
            .responseStreamId(ANSWERS)
            .responseChannel(IPC)
            .putEncodedCredentials(new byte[0], 0, 0)
            .limit());
        final HeartbeatResponseDecoder answer = new HeartbeatResponseDecoder();
        while (0 == answers.poll((buffer, offset, length, header) -> System.out.println(
            "heartbeat " + answer.wrapAndApplyHeader(buffer, offset, new MessageHeaderDecoder()).correlationId()), 1))
        {
            Thread.sleep(1);
        }
    }

    private static void standby(final String member, final String archive, final File directory, final long shift)
        throws Exception
    {
        final StandbySnapshotEncoder taken = new StandbySnapshotEncoder()
            .wrapAndApplyHeader(BUFFER, 0, new MessageHeaderEncoder())
            .correlationId(8)
            .version(AeronCluster.Configuration.PROTOCOL_SEMANTIC_VERSION)
            .responseStreamId(ANSWERS);
        final StandbySnapshotEncoder.SnapshotsEncoder parts = taken.snapshotsCount(2);
        try (RecordingLog log = new RecordingLog(directory, false))
        {
            for (final int serviceId : new int[]{ -1, 0 })
            {
                final RecordingLog.Entry part = log.getLatestSnapshot(serviceId);
                parts.next()
                    .recordingId(part.recordingId + shift)
                    .leadershipTermId(part.leadershipTermId)
                    .termBaseLogPosition(part.termBaseLogPosition)
                    .logPosition(part.logPosition)
                    .timestamp(part.timestamp)
                    .serviceId(serviceId)
                    .archiveEndpoint(archive);
            }
        }
        send(member, taken.responseChannel(IPC).putEncodedCredentials(new byte[0], 0, 0).limit());
    }

    private static void send(final String member, final int length) throws Exception
    {
        if (null == aeron)
        {
            aeron = Aeron.connect();
            answers = aeron.addSubscription(IPC, ANSWERS);
        }
        final Publication consensus = aeron.addPublication("aeron:udp?endpoint=" + member, 108);
        while (consensus.offer(BUFFER, 0, length) < 0)
        {
            Thread.sleep(1);
        }
    }
}
