// Runs Aeron's cluster client with credentials against our cluster.
//
// Arguments: the ingress endpoints and the driver directory.
//
// Prints READY, and then reads lines of the form `CREDENTIALS ANSWER`, where ANSWER is used for a
// challenge. For each line it connects and sends a 32-byte message. It prints OPEN once the message
// is answered, or else the exception's name and message. If the line has a third word, it also
// requests a snapshot and prints the response. Exits when standard input closes.

import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.client.EgressListener;
import io.aeron.cluster.codecs.AdminRequestType;
import io.aeron.cluster.codecs.AdminResponseCode;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.logbuffer.Header;
import io.aeron.security.CredentialsSupplier;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.UnsafeBuffer;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;

public class LoginPeer
{
    private static boolean isAnswered;
    private static String told;

    public static void main(final String[] args) throws Exception
    {
        final MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(args[1])
            .threadingMode(ThreadingMode.SHARED)
            .dirDeleteOnStart(true)
            .dirDeleteOnShutdown(true);
        try (MediaDriver embedded = MediaDriver.launch(driver))
        {
            say("READY");
            final BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
            for (String line = lines.readLine(); line != null; line = lines.readLine())
            {
                final String[] words = line.split(" ");
                try
                {
                    final Shown shown = new Shown(words[0], words[1]);
                    connect(args[0], embedded.aeronDirectoryName(), shown, words.length > 2);
                    say("OPEN" + told);
                }
                catch (final RuntimeException refused)
                {
                    say(refused.getClass().getSimpleName() + " " + refused.getMessage());
                }
            }
        }
    }

    private static void connect(
        final String endpoints, final String directory, final CredentialsSupplier shown, final boolean wantsSnapshot)
    {
        isAnswered = false;
        told = wantsSnapshot ? null : "";
        try (AeronCluster cluster = AeronCluster.connect(new AeronCluster.Context()
            .aeronDirectoryName(directory)
            .ingressChannel("aeron:udp?term-length=64k")
            .ingressEndpoints(endpoints)
            .egressChannel("aeron:udp?endpoint=127.0.0.1:0")
            .messageTimeoutNs(30_000_000_000L)
            .credentialsSupplier(shown)
            .egressListener(new Listener())))
        {
            final UnsafeBuffer bid = new UnsafeBuffer(new byte[32]);
            while (cluster.offer(bid, 0, bid.capacity()) < 0)
            {
                Thread.yield();
            }
            if (wantsSnapshot)
            {
                cluster.sendAdminRequestToTakeASnapshot(7);
            }
            while ((!isAnswered || told == null) && !cluster.isClosed())
            {
                cluster.pollEgress();
                Thread.yield();
            }
            if (!isAnswered)
            {
                throw new IllegalStateException("closed before the answer");
            }
        }
    }

    static class Listener implements EgressListener
    {
        public void onMessage(
            final long clusterSessionId,
            final long timestamp,
            final DirectBuffer buffer,
            final int offset,
            final int length,
            final Header header)
        {
            isAnswered = true;
        }

        public void onAdminResponse(
            final long clusterSessionId,
            final long correlationId,
            final AdminRequestType requestType,
            final AdminResponseCode responseCode,
            final String message,
            final DirectBuffer payload,
            final int payloadOffset,
            final int payloadLength)
        {
            told = " " + responseCode + " " + message;
        }
    }

    static class Shown implements CredentialsSupplier
    {
        private final String credentials;
        private final String answer;

        Shown(final String credentials, final String answer)
        {
            this.credentials = credentials;
            this.answer = answer;
        }

        public byte[] encodedCredentials()
        {
            return credentials.getBytes(StandardCharsets.US_ASCII);
        }

        public byte[] onChallenge(final byte[] challenge)
        {
            return (answer + new String(challenge, StandardCharsets.US_ASCII)).getBytes(StandardCharsets.US_ASCII);
        }
    }

    private static void say(final String line)
    {
        System.out.println(line);
        System.out.flush();
    }
}
