// A client of the archive on the emulated machine. It replays and checks recording 0 if that exists, and prints
// `verified POSITION`. It then extends or starts the recording, and prints `recorded POSITION` whenever that grows.
//
// Arguments: the archive's address, its own address, `trickle` or `flood`, and a seed.

import io.aeron.Aeron;
import io.aeron.ChannelUriStringBuilder;
import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.Subscription;
import io.aeron.archive.client.AeronArchive;
import io.aeron.archive.codecs.SourceLocation;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import org.agrona.concurrent.UnsafeBuffer;

import java.util.Random;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

public class Feed
{
    static final int STREAM = 1001;
    static final int TERM_LENGTH = 4 << 20;
    static final int INITIAL_TERM_ID = 7;
    static final int WORDS_MAX = 172;

    public static void main(final String[] args)
    {
        // Without this, the driver's threads would keep the process alive after a failure.
        Thread.setDefaultUncaughtExceptionHandler((thread, error) ->
        {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        final MediaDriver driver = MediaDriver.launch(new MediaDriver.Context()
            .threadingMode(ThreadingMode.SHARED)
            .dirDeleteOnStart(true)
            .socketRcvbufLength(2 << 20)
            .initialWindowLength(2 << 20));
        final Aeron aeron = Aeron.connect(new Aeron.Context().aeronDirectoryName(driver.aeronDirectoryName()));
        final AeronArchive archive = AeronArchive.connect(new AeronArchive.Context()
            .aeron(aeron)
            .controlRequestChannel("aeron:udp?endpoint=" + args[0] + ":8010")
            .controlResponseChannel("aeron:udp?endpoint=" + args[1] + ":0")
            .messageTimeoutNs(TimeUnit.MINUTES.toNanos(5)));

        final boolean exists = archive.listRecording(0, (a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p) -> { }) > 0;
        final long stop = exists ? archive.getStopPosition(0) : 0;
        if (stop > 0)
        {
            verify(archive.replay(0, 0, stop, "aeron:udp?endpoint=" + args[1] + ":8020", STREAM + 1), stop);
        }
        System.out.println("verified " + stop);

        final String channel = new ChannelUriStringBuilder()
            .media("udp")
            .endpoint(args[0] + ":8030")
            .initialPosition(stop, INITIAL_TERM_ID, TERM_LENGTH)
            .build();
        if (exists)
        {
            archive.extendRecording(0, channel, STREAM, SourceLocation.REMOTE);
        }
        else
        {
            archive.startRecording(channel, STREAM, SourceLocation.REMOTE);
        }
        final ExclusivePublication publication = aeron.addExclusivePublication(channel, STREAM);
        while (archive.listRecording(0, (a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p) -> { }) == 0)
        {
            pause();
        }
        publish(archive, publication, args[2].equals("flood"), new Random(Long.parseLong(args[3])));
    }

    /** A message is a random word, and the sum of that and the position at which its predecessor ends, repeated. */
    static void publish(
        final AeronArchive archive, final ExclusivePublication publication, final boolean isFlood, final Random random)
    {
        final UnsafeBuffer message = new UnsafeBuffer(new byte[8 * WORDS_MAX]);
        long position = publication.position();
        long recorded = position;
        while (true)
        {
            for (int count = 0; count < (isFlood ? 2_000 : 1); count++)
            {
                final int words = 2 + random.nextInt(isFlood ? WORDS_MAX - 1 : 30);
                final long salt = random.nextLong();
                message.putLong(0, salt);
                for (int word = 1; word < words; word++)
                {
                    message.putLong(8 * word, salt + position);
                }
                final long end = publication.offer(message, 0, 8 * words);
                if (end < 0)
                {
                    break;
                }
                position = end;
            }
            final long now = archive.getRecordingPosition(0);
            if (now > recorded)
            {
                recorded = now;
                System.out.println("recorded " + recorded);
            }
            pause();
        }
    }

    static void verify(final Subscription replay, final long stop)
    {
        while (replay.hasNoImages())
        {
            pause();
        }
        final Image image = replay.imageAtIndex(0);
        final long[] previous = {0};
        while (image.position() < stop)
        {
            final int count = image.poll((buffer, offset, length, header) ->
            {
                // A run that begins after padding knows only the position after that.
                final long start = header.position() - (length + 32 + 31 & -32);
                final long sum = buffer.getLong(offset + 8);
                final long position = sum - buffer.getLong(offset);
                boolean isRight = position == previous[0] || position == start && start % TERM_LENGTH == 0;
                for (int at = 16; at < length; at += 8)
                {
                    isRight &= buffer.getLong(offset + at) == sum;
                }
                if (!isRight)
                {
                    fail("The message at position " + start + " is wrong.");
                }
                previous[0] = header.position();
            }, 100);
            if (count == 0)
            {
                if (image.isClosed() && image.position() < stop)
                {
                    fail("The replay ends at position " + image.position() + ", before " + stop + ".");
                }
                pause();
            }
        }
        replay.close();
    }

    static void fail(final String text)
    {
        System.out.println(text);
        Runtime.getRuntime().halt(1);
    }

    static void pause()
    {
        LockSupport.parkNanos(1_000_000);
    }
}
