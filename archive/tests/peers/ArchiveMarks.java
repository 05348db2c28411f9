// Runs Aeron's archive and archive tool on a directory that another archive may be using.
//
// Commands, one per line:
//   pid DIR     prints the process id that the tool reads from the mark file
//   start DIR   starts an archive with its own driver; prints `DONE`
//   verify DIR  prints whether all frames and entries pass CRC-32C, and the number of recordings
//   stop        shuts the archive down; prints `DONE`
// A failure is printed as `ERROR reason`.

import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.ArchiveTool;
import io.aeron.archive.ArchivingMediaDriver;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;

import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.util.EnumSet;

public class ArchiveMarks
{
    private static ArchivingMediaDriver running;

    public static void main(final String[] args) throws Exception
    {
        System.out.println("READY");
        final BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line = commands.readLine(); line != null; line = commands.readLine())
        {
            System.out.println(answer(line.split(" "), args[0]));
        }
    }

    private static String answer(final String[] words, final String aeronDirectory)
    {
        try
        {
            switch (words[0])
            {
                case "pid":
                    return String.valueOf(ArchiveTool.pid(new File(words[1])));
                case "start":
                    running = start(new File(words[1]), aeronDirectory);
                    return "DONE";
                case "verify":
                    return ArchiveTool.verify(
                        System.err, new File(words[1]), EnumSet.allOf(ArchiveTool.VerifyOption.class),
                        "io.aeron.archive.checksum.Crc32c", file -> false) +
                        " " + ArchiveTool.entryCount(new File(words[1]));
                case "stop":
                    running.close();
                    return "DONE";
                default:
                    return "ERROR unknown command";
            }
        }
        catch (final Exception ex)
        {
            return "ERROR " + String.valueOf(ex.getMessage()).replace('\n', ' ');
        }
    }

    private static ArchivingMediaDriver start(final File directory, final String aeronDirectory)
    {
        final MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(aeronDirectory)
            .threadingMode(ThreadingMode.SHARED)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        final Archive.Context archive = new Archive.Context()
            .aeronDirectoryName(aeronDirectory)
            .archiveDir(directory)
            .controlChannel("aeron:udp?endpoint=127.0.0.1:0")
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .threadingMode(ArchiveThreadingMode.SHARED);
        return ArchivingMediaDriver.launch(driver, archive);
    }
}
