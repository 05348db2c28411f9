// Runs Aeron's archive client with credentials against our archive.
//
// Arguments: the driver directory and the archive's control channel.
//
// Prints READY, and then reads lines of the form `CREDENTIALS ANSWER`, where ANSWER is used for a
// challenge. For each line it connects, requests a purge of recording 7 and prints the response.
// Exits when standard input closes.

import io.aeron.archive.client.AeronArchive;
import io.aeron.security.CredentialsSupplier;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;

public class ArchiveLoginPeer
{
    public static void main(final String[] args) throws Exception
    {
        say("READY");
        final BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine())
        {
            final String[] words = line.split(" ");
            final AeronArchive.Context context = new AeronArchive.Context()
                .aeronDirectoryName(args[0])
                .controlRequestChannel(args[1])
                .controlResponseChannel("aeron:udp?endpoint=127.0.0.1:0")
                .credentialsSupplier(new Shown(words[0], words[1]));
            try (AeronArchive archive = AeronArchive.connect(context))
            {
                archive.purgeRecording(7);
                say("PURGED");
            }
            catch (final RuntimeException refused)
            {
                say(refused.getMessage());
            }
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
