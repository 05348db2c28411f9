// Runs Aeron's archive and media driver, for tests of our archive client.
//
// Arguments: a directory, and optionally `guarded` to require authentication. Prints READY <control
// channel> once clients can connect. Exits when standard input closes.

import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.ArchivingMediaDriver;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.security.Authenticator;
import io.aeron.security.SessionProxy;

import java.io.File;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;

public class ArchivePeer
{
    public static void main(final String[] args) throws Exception
    {
        final String aeronDirectory = args[0] + "/driver";
        final String[] ports = System.getProperty("free.ports").split(",");
        final String channel = "aeron:udp?endpoint=127.0.0.1:" + ports[0];
        final MediaDriver.Context driver = new MediaDriver.Context()
            // Response channels are experimental before Aeron 1.48.
            .enableExperimentalFeatures(true)
            .aeronDirectoryName(aeronDirectory)
            .threadingMode(ThreadingMode.SHARED)
            .publicationTermBufferLength(1024 * 1024)
            .ipcTermBufferLength(1024 * 1024)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        final Archive.Context archive = new Archive.Context()
            .aeronDirectoryName(aeronDirectory)
            .archiveDir(new File(args[0], "archive"))
            .controlChannel(channel)
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0")
            .segmentFileLength(1024 * 1024)
            .threadingMode(ArchiveThreadingMode.SHARED);
        if (args.length > 1)
        {
            archive.authenticatorSupplier(Doorman::new);
        }
        try (ArchivingMediaDriver both = ArchivingMediaDriver.launch(driver, archive))
        {
            System.out.println("READY " + channel);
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
}
