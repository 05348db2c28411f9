// Replays a service's output stream with Aeron's archive client (09 §19.4 Z).
//
// Arguments: the driver directory of a member, and the number of messages.
//
// It prints each message as <position after it> <reserved value in hexadecimal> <length>.

import io.aeron.FragmentAssembler;
import io.aeron.Subscription;
import io.aeron.archive.client.AeronArchive;

public class OutputPeer
{
    private static long recordingId = -1;
    private static int count;

    public static void main(final String[] args)
    {
        final AeronArchive.Context context = new AeronArchive.Context()
            .aeronDirectoryName(args[0])
            .controlRequestChannel("aeron:ipc?term-length=64k")
            .controlResponseChannel("aeron:ipc?term-length=64k")
            .controlResponseStreamId(777);
        try (AeronArchive archive = AeronArchive.connect(context))
        {
            archive.listRecordingsForUri(
                0, 1, "alias=cluster-0-service-0-output", 109,
                (a, b, id, c, d, e, f, g, h, i, j, k, l, m, n, o) -> recordingId = id);
            System.out.println("READY");
            final FragmentAssembler assembler = new FragmentAssembler((buffer, offset, length, header) ->
            {
                System.out.printf("%d %016x %d%n", header.position(), header.reservedValue(), length);
                count++;
            });
            try (Subscription replay = archive.replay(recordingId, 0, Long.MAX_VALUE, "aeron:ipc", 778))
            {
                while (count < Integer.parseInt(args[1]))
                {
                    if (replay.poll(assembler, 1) == 0)
                    {
                        Thread.yield();
                    }
                }
            }
        }
    }
}
