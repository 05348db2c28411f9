// Writes and reads the recording log and node state files with Aeron's classes, for tests of ours.
//
// Arguments: a command and a directory. The commands are:
//   write      creates both files with a fixed sequence of calls that the test expects
//   snapshots  appends a snapshot's entries to a recording log, and marks them as invalid
//   read       prints the content of the files, one entry per line
// Prints READY when the command is done. Exits when standard input closes.

import io.aeron.cluster.NodeStateFile;
import io.aeron.cluster.RecordingLog;

import java.io.File;
import java.lang.reflect.Method;

public class FilesPeer
{
    static final String[] NAMES = { "TERM", "SNAPSHOT", "STANDBY" };

    public static void main(final String[] args) throws Exception
    {
        final File directory = new File(args[1]);
        if (args[0].equals("write"))
        {
            write(directory);
        }
        else if (args[0].equals("snapshots"))
        {
            snapshots(directory);
        }
        else
        {
            read(directory);
        }
        System.out.println("READY");
        System.out.flush();
        while (System.in.read() >= 0)
        {
            // Ignore the input, and run until it closes.
        }
    }

    static void write(final File directory) throws Exception
    {
        try (RecordingLog log = new RecordingLog(directory, true))
        {
            log.appendTerm(7, 0, 0, 1000);
            log.commitLogPosition(0, 960);
            log.appendTerm(7, 1, 960, 1000);
            log.appendTerm(7, 2, 960, 1000);
            log.commitLogPosition(2, 4096);
            log.appendTerm(7, 3, 4096, 1000);
            final Method invalidate = RecordingLog.class.getDeclaredMethod("invalidateEntry", int.class);
            invalidate.setAccessible(true);
            invalidate.invoke(log, 3);
            log.appendTerm(7, 3, 2048, 1000);
            log.commitLogPosition(3, 8192);
        }
        try (NodeStateFile state = new NodeStateFile(directory, true, 0))
        {
            state.proposeMaxCandidateTermId(3, 960, 1000);
            state.proposeMaxCandidateTermId(2, 5000, 2000);
        }
    }

    static void snapshots(final File directory)
    {
        try (RecordingLog log = new RecordingLog(directory, false))
        {
            log.appendSnapshot(20, 3, 2048, 4096, 1000, 0);
            log.appendSnapshot(21, 3, 2048, 4096, 1000, -1);
            log.appendStandbySnapshot(22, 3, 2048, 6144, 1000, -1, "localhost:8010");
            log.appendSnapshot(23, 3, 2048, 5120, 1000, 0);
            log.appendSnapshot(24, 3, 2048, 5120, 1000, -1);
        }
    }

    static void read(final File directory) throws Exception
    {
        try (RecordingLog log = new RecordingLog(directory, false))
        {
            for (final RecordingLog.Entry entry : log.entries())
            {
                System.out.println(NAMES[entry.type] + " " + entry.recordingId + " " + entry.leadershipTermId + " " +
                    entry.termBaseLogPosition + " " + entry.logPosition + " " + entry.timestamp + " " + entry.isValid);
            }
        }
        try (NodeStateFile state = new NodeStateFile(directory, false, 0))
        {
            final NodeStateFile.CandidateTerm term = state.candidateTerm();
            System.out.println("CANDIDATE " + term.candidateTermId() + " " + term.timestamp() + " " + term.logPosition());
        }
    }
}
