// Runs Aeron's cluster backup: a driver, an archive and a ClusterBackup.
//
// Arguments: a directory, and the members' consensus endpoints separated by commas. It uses
// <directory>/{driver,archive,cluster}. Prints READY once it runs, and then this line after each
// change, at most ten times a second:
//   AT <state> <live log position> <snapshots retrieved> <errors>
// Exits when standard input closes.

import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusterBackup;
import io.aeron.cluster.ClusterBackupMediaDriver;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;

import java.io.File;
import java.util.concurrent.TimeUnit;

public class BackupPeer
{
    public static void main(final String[] args) throws Exception
    {
        final String directory = args[0];
        final String[] ports = System.getProperty("free.ports").split(",");
        final String driver = directory + "/driver";
        final MediaDriver.Context driverContext = new MediaDriver.Context()
            // Response channels are experimental before Aeron 1.48.
            .enableExperimentalFeatures(true)
            .aeronDirectoryName(driver)
            .threadingMode(ThreadingMode.SHARED)
            .termBufferSparseFile(true)
            .imageLivenessTimeoutNs(TimeUnit.SECONDS.toNanos(2))
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        final Archive.Context archive = new Archive.Context()
            .aeronDirectoryName(driver)
            .archiveDir(new File(directory, "archive"))
            .controlChannel("aeron:udp?endpoint=127.0.0.1:" + ports[0])
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .threadingMode(ArchiveThreadingMode.SHARED);
        final ClusterBackup.Context backup = new ClusterBackup.Context()
            .aeronDirectoryName(driver)
            .clusterDir(new File(directory, "cluster"))
            .clusterConsensusEndpoints(args[1])
            .consensusChannel("aeron:udp?endpoint=127.0.0.1:" + ports[1])
            .catchupEndpoint("127.0.0.1:0")
            .clusterBackupIntervalNs(TimeUnit.MILLISECONDS.toNanos(200))
            .clusterBackupResponseTimeoutNs(TimeUnit.SECONDS.toNanos(2))
            .clusterBackupCoolDownIntervalNs(TimeUnit.SECONDS.toNanos(1))
            .errorHandler((error) -> say("ERROR " + error))
            .archiveContext(new AeronArchive.Context()
                .aeronDirectoryName(driver)
                .controlRequestChannel("aeron:ipc?term-length=64k")
                .controlResponseChannel("aeron:ipc?term-length=64k"))
            .clusterArchiveContext(new AeronArchive.Context()
                .aeronDirectoryName(driver)
                .controlRequestChannel("aeron:udp?endpoint=127.0.0.1:1")
                .controlResponseChannel("aeron:udp?endpoint=127.0.0.1:0"));
        try (ClusterBackupMediaDriver ignore = ClusterBackupMediaDriver.launch(driverContext, archive, backup))
        {
            say("READY");
            final Thread watch = new Thread(() -> report(backup));
            watch.setDaemon(true);
            watch.start();
            while (System.in.read() >= 0)
            {
                // Ignore the input, and run until it closes.
            }
        }
    }

    static void report(final ClusterBackup.Context backup)
    {
        String before = "";
        while (!backup.stateCounter().isClosed())
        {
            final String now = "AT " + backup.stateCounter().get() + " " + backup.liveLogPositionCounter().get() + " " +
                backup.snapshotRetrieveCounter().get() + " " + backup.errorCounter().get();
            if (!now.equals(before))
            {
                say(now);
                before = now;
            }
            try
            {
                Thread.sleep(100);
            }
            catch (final InterruptedException ex)
            {
                return;
            }
        }
    }

    static synchronized void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }
}
