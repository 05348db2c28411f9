// Runs Aeron's consensus modules for Taranis nodes that have none, in one process per node.
//
// Argument: a directory with node-<n>/node.toml for three nodes. Prints READY once it is watching
// them. For each running node, whose process id is in node-<n>/cluster/taranis.lock, it starts a
// consensus module with the node's settings, and kills the module when the node is gone. Exits when
// standard input closes.

import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ConsensusModule;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

public class NodeModules
{
    static final int NODES = 3;

    public static void main(final String[] args) throws Exception
    {
        if (args.length > 1)
        {
            runModule(Path.of(args[0]), Long.parseLong(args[1]));
            return;
        }
        final Process[] modules = new Process[NODES];
        final long[] pids = new long[NODES];
        System.out.println("READY");
        System.out.flush();
        while (System.in.available() == 0)
        {
            for (int n = 0; n < NODES; n++)
            {
                final Path node = Path.of(args[0], "node-" + n);
                final long pid = pidOf(node);
                if (pid != pids[n] && isAlive(pid))
                {
                    pids[n] = pid;
                    // The mark file's owner died with the node, and Aeron's module would wait for
                    // the file to time out.
                    Files.deleteIfExists(node.resolve("cluster/cluster-mark.dat"));
                    modules[n] = start(node, pid);
                }
            }
            Thread.sleep(2);
        }
        for (final Process module : modules)
        {
            if (null != module)
            {
                module.destroyForcibly().waitFor();
            }
        }
    }

    static Process start(final Path node, final long pid) throws Exception
    {
        final String java = System.getProperty("java.home") + "/bin/java";
        return new ProcessBuilder(
            java, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "--add-opens", "java.base/jdk.internal.misc=ALL-UNNAMED",
            "-cp", System.getProperty("java.class.path"), NodeModules.class.getName(), node.toString(), "" + pid)
            .redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(node.resolve("module.log").toFile()))
            .start();
    }

    static void runModule(final Path node, final long pid) throws Exception
    {
        final Thread watch = new Thread(() ->
        {
            while (isAlive(pid))
            {
                Thread.yield();
                try
                {
                    Thread.sleep(2);
                }
                catch (final InterruptedException ex)
                {
                    return;
                }
            }
            Runtime.getRuntime().halt(0);
        });
        watch.start();
        final String toml = Files.readString(node.resolve("node.toml"));
        final String directory = value(toml, "driver", "dir");
        ConsensusModule.launch(new ConsensusModule.Context()
            .aeronDirectoryName(directory)
            .clusterDir(new File(value(toml, "cluster", "dir")))
            .clusterMemberId(Integer.parseInt(value(toml, "cluster", "member_id")))
            .clusterMembers(value(toml, "cluster", "members"))
            .ingressChannel(value(toml, "cluster", "ingress_channel"))
            .logChannel(value(toml, "cluster", "log_channel"))
            .replicationChannel(value(toml, "cluster", "replication_channel"))
            .leaderHeartbeatTimeoutNs(nanos(value(toml, "cluster", "leader_heartbeat_timeout")))
            .startupCanvassTimeoutNs(nanos(value(toml, "cluster", "startup_canvass_timeout")))
            .electionTimeoutNs(nanos(value(toml, "cluster", "election_timeout")))
            .archiveContext(new AeronArchive.Context()
                .aeronDirectoryName(directory)
                .controlRequestChannel("aeron:ipc?term-length=64k")
                .controlResponseChannel("aeron:ipc?term-length=64k")));
    }

    static long nanos(final String text)
    {
        return text.endsWith("ms") ?
            TimeUnit.MILLISECONDS.toNanos(Long.parseLong(text.substring(0, text.length() - 2))) :
            TimeUnit.SECONDS.toNanos(Long.parseLong(text.substring(0, text.length() - 1)));
    }

    static String value(final String toml, final String section, final String key)
    {
        final Matcher matcher = Pattern.compile("(?m)^" + key + " = \"?([^\"\\n]*)\"?$")
            .matcher(toml.substring(toml.indexOf("[" + section + "]")));
        if (!matcher.find())
        {
            throw new IllegalArgumentException(section + "." + key);
        }
        return matcher.group(1);
    }

    static long pidOf(final Path node) throws Exception
    {
        final Path lock = node.resolve("cluster/taranis.lock");
        final String text = Files.exists(lock) ? Files.readString(lock) : "";
        return text.startsWith("pid=") ? Long.parseLong(text.substring(4, text.indexOf(' '))) : 0;
    }

    static boolean isAlive(final long pid)
    {
        return pid != 0 && new File("/proc/" + pid).exists();
    }
}
