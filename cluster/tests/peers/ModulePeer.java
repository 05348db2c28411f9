// Runs Aeron's drivers, archives and consensus modules for a cluster of one or three nodes, for
// tests of our service container. It starts no containers.
//
// Arguments: a directory, the number of nodes, and optionally the number of services per node
// (default 1). Node n uses <directory>/<n>/{driver,archive,cluster}, and <directory>/members lists
// all endpoints. Prints READY <ingress endpoints> once the consensus modules have started. They
// elect a leader once the services have joined.
//
// Commands, one per line:
//   snapshot <n>, abort <n>  sets node n's control toggle; prints OK or FAILED
//   mark <n>                 prints the content of the mark file of node n's service
//   close <n>                closes node n; prints OK
// Prints TERMINATED <n> when node n's module terminates. Exits when standard input closes.

import io.aeron.Aeron;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusterControl;
import io.aeron.cluster.ClusteredMediaDriver;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.codecs.mark.MarkFileHeaderDecoder;
import io.aeron.cluster.service.ClusterMarkFile;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import org.agrona.concurrent.errors.ErrorLogReader;
import org.agrona.concurrent.status.AtomicCounter;

import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;

public class ModulePeer
{
    static final String HOST = "127.0.0.1:";

    public static void main(final String[] args) throws Exception
    {
        final int count = Integer.parseInt(args[1]);
        final int services = args.length > 2 ? Integer.parseInt(args[2]) : 1;
        final String[] ports = System.getProperty("free.ports").split(",");
        final StringBuilder members = new StringBuilder();
        final StringBuilder endpoints = new StringBuilder();
        for (int n = 0; n < count; n++)
        {
            members.append(n);
            for (int i = 0; i < 5; i++)
            {
                members.append(',').append(HOST).append(ports[5 * n + i]);
            }
            members.append('|');
            endpoints.append(n == 0 ? "" : ",").append(n).append('=').append(HOST).append(ports[5 * n]);
        }
        final Node[] nodes = new Node[count];
        for (int n = 0; n < count; n++)
        {
            nodes[n] = new Node(args[0] + "/" + n, n, services, members.toString(), HOST + ports[5 * n + 4]);
        }
        Files.writeString(Path.of(args[0], "members"), members.toString());
        say("READY " + endpoints);
        final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); null != line; line = input.readLine())
        {
            final String[] words = line.split(" ");
            say(nodes[Integer.parseInt(words[1])].answer(words[0]));
        }
        for (final Node node : nodes)
        {
            node.close();
        }
    }

    static class Node
    {
        final ConsensusModule.Context module;
        final ClusteredMediaDriver driver;
        final Aeron aeron;

        Node(
            final String directory,
            final int memberId,
            final int services,
            final String members,
            final String archiveEndpoint)
        {
            final String aeronDirectory = directory + "/driver";
            final MediaDriver.Context driverContext = new MediaDriver.Context()
                .aeronDirectoryName(aeronDirectory)
                .threadingMode(ThreadingMode.SHARED)
                .termBufferSparseFile(true)
                .publicationTermBufferLength(1024 * 1024)
                .dirDeleteOnStart(true)
                .dirDeleteOnShutdown(true);
            final Archive.Context archive = new Archive.Context()
                .aeronDirectoryName(aeronDirectory)
                .archiveDir(new File(directory, "archive"))
                .controlChannel("aeron:udp?endpoint=" + archiveEndpoint)
                .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
                .threadingMode(ArchiveThreadingMode.SHARED);
            final AeronArchive.Context local = new AeronArchive.Context()
                .aeronDirectoryName(aeronDirectory)
                .controlRequestChannel("aeron:ipc?term-length=64k")
                .controlResponseChannel("aeron:ipc?term-length=64k");
            module = new ConsensusModule.Context()
                .aeronDirectoryName(aeronDirectory)
                .clusterDir(new File(directory, "cluster"))
                .clusterMemberId(memberId)
                .serviceCount(services)
                .clusterMembers(members)
                .ingressChannel("aeron:udp?term-length=64k")
                .logChannel("aeron:udp?term-length=1m")
                .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
                .leaderHeartbeatTimeoutNs(TimeUnit.SECONDS.toNanos(2))
                .startupCanvassTimeoutNs(TimeUnit.SECONDS.toNanos(4))
                .electionTimeoutNs(TimeUnit.MILLISECONDS.toNanos(500))
                .terminationHook(() -> say("TERMINATED " + memberId))
                .archiveContext(local);
            driver = ClusteredMediaDriver.launch(driverContext, archive, module);
            aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(aeronDirectory));
        }

        String answer(final String command)
        {
            if (command.equals("mark"))
            {
                return mark(module.clusterDir());
            }
            if (command.equals("close"))
            {
                close();
                return "OK";
            }
            final AtomicCounter toggle = ClusterControl.findControlToggle(aeron.countersReader(), module.clusterId());
            final boolean isSet = null != toggle &&
                ClusterControl.ToggleState.valueOf(command.toUpperCase()).toggle(toggle);
            return isSet ? "OK" : "FAILED";
        }

        void close()
        {
            aeron.close();
            driver.close();
        }
    }

    static String mark(final File clusterDir)
    {
        try (ClusterMarkFile mark = new ClusterMarkFile(
            clusterDir, "cluster-mark-service-0.dat", System::currentTimeMillis, 5_000, (line) -> {}))
        {
            final MarkFileHeaderDecoder header = mark.decoder();
            final String where = " dir=" + header.aeronDirectory() + " control=" + header.controlChannel();
            header.skipIngressChannel();
            final boolean isActive = System.currentTimeMillis() - mark.activityTimestampVolatile() < 5_000;
            final int errors = ErrorLogReader.read(mark.errorBuffer(), (count, first, last, text) -> {});
            return "MARK member=" + header.memberId() + " service=" + header.serviceId() + " type=" +
                header.componentType() + " name=" + header.serviceName() + where + " active=" + isActive +
                " errors=" + errors;
        }
    }

    static synchronized void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }
}
