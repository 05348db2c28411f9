// Runs Aeron's ClusterTool on a Taranis node.
//
// Argument: a cluster directory. Prints READY with the process id from the mark file, and then the
// tool's output. Exits when standard input closes.

import io.aeron.cluster.ClusterTool;

import java.io.ByteArrayOutputStream;
import java.io.File;
import java.io.PrintStream;

public class ToolPeer
{
    public static void main(final String[] args) throws Exception
    {
        final File directory = new File(args[0]);
        final ByteArrayOutputStream pid = new ByteArrayOutputStream();
        ClusterTool.pid(new PrintStream(pid), directory);
        System.out.println("READY " + pid.toString().trim());
        ClusterTool.describe(System.out, directory);
        ClusterTool.recordingLog(System.out, directory);
        ClusterTool.listMembers(System.out, directory);
        System.out.println("suspended: " + ClusterTool.suspend(directory, System.out));
        System.out.println("resumed: " + ClusterTool.resume(directory, System.out));
        System.out.println("snapshot: " + ClusterTool.snapshot(directory, System.out));
        ClusterTool.describeLatestConsensusModuleSnapshot(System.out, directory);
        System.out.println("END");
        System.out.flush();
        while (System.in.read() >= 0)
        {
            // Ignore the input, and run until it closes.
        }
    }
}
