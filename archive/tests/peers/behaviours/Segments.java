import io.aeron.archive.ArchiveTool;
import io.aeron.archive.client.ArchiveProxy;
import io.aeron.archive.codecs.SourceLocation;
import io.aeron.logbuffer.BufferClaim;
import java.io.*;
import java.nio.file.Files;
import java.util.*;

/// The behaviours of truncating, purging, detaching and migrating segments.
class Segments extends Behaviours
{
    static void historyIsDetachedAttachedDeletedAndPurged()
    {
        for (final long start : new long[]{ 0, 3 * TERM + 2 * FRAME })
        {
            final long base = start - start % TERM;
            final Source source = Source.on(IPC, start).fill(base + 3 * SEGMENT + FRAME);
            deleted(source, 0, archive.deleteDetachedSegments(source.id), 4);
            archive.detachSegments(source.id, base + 2 * SEGMENT);
            equal(2, archive.attachSegments(source.id));
            equal(start, archive.getStartPosition(source.id));
            archive.detachSegments(source.id, base + SEGMENT);
            deleted(source, 1, archive.deleteDetachedSegments(source.id), 3);
            deleted(source, 1, archive.purgeSegments(source.id, base + 2 * SEGMENT), 2);
            archive.detachSegments(source.id, base + 3 * SEGMENT);
            refused(2, "cannot purge active recording " + source.id, () -> archive.purgeRecording(source.id));
            deleted(source, 2, archive.purgeRecording(source.stop().id), 0);
        }
    }

    static void aTruncationToTheStartLeavesNoFile()
    {
        final Source source = Source.stopped(FRAME, 2 * SEGMENT + FRAME);
        archive.detachSegments(source.id, SEGMENT);
        deleted(source, 3, archive.truncateRecording(source.id, SEGMENT), 0);
    }

    static void aTruncationInsideATermErasesTheRestAndCanBeExtended() throws IOException
    {
        final Source source = Source.on(IPC, 0).publish(30, 3000);
        final int cut = (int)source.end;
        deleted(source, 1, archive.truncateRecording(source.publish(30, 3000).stop().id, cut), 1);
        final byte[] file = Files.readAllBytes(new File(directory, source.id + "-0.rec").toPath());
        equal(-1, Arrays.mismatch(new byte[SEGMENT - cut], Arrays.copyOfRange(file, cut, file.length)));
        equal(true, ArchiveTool.verifyRecording(System.err, directory, source.id, EnumSet.allOf(ArchiveTool.VerifyOption.class),
            "CRC-32", torn -> false));
        source.resume(cut).publish(30, 2500).stop();
        Reader.of(archive, source.id, 0, -1).endsAt(source.end);
    }

    static void aRecordingThatIsBeingCutIsNeitherExtendedNorPurged()
    {
        final Source source = Source.stopped(0, SEGMENT);
        final ArchiveProxy requests = archive.archiveProxy();
        final long session = archive.controlSessionId();
        // The open claim holds back all three requests, so they reach the archive in one duty
        // cycle.
        final BufferClaim claim = new BufferClaim();
        await("claim", () -> requests.publication().tryClaim(32, claim) > 0);
        await("truncate", () -> requests.truncateRecording(source.id, FRAME, 1, session));
        await("extend", () -> requests.extendRecording(IPC, source.stream, SourceLocation.LOCAL, source.id, 2, session));
        await("purge", () -> requests.purgeRecording(source.id, 3, session));
        claim.abort();
        refused(0, "cannot extend recording " + source.id + " due to an outstanding delete operation", () -> hear(archive, "nothing"));
        refused(0, "another delete operation in progress for recording id: " + source.id, () -> hear(archive, "nothing"));
        hear(archive, "DELETE");
    }

    static void anExtensionThatWasGrantedDoesNotBeginInARecordingThatIsCutMeanwhile()
    {
        final Source source = Source.on(IPC, 0).fill(5 * SEGMENT).stopRecording();
        final ArchiveProxy requests = archive.archiveProxy();
        final long session = archive.controlSessionId();
        final BufferClaim claim = new BufferClaim();
        await("claim", () -> requests.publication().tryClaim(32, claim) > 0);
        await("extend", () -> requests.extendRecording(IPC, source.stream, SourceLocation.LOCAL, true, source.id, 1, session));
        await("truncate", () -> requests.truncateRecording(source.id, FRAME, 2, session));
        claim.abort();
        // The extension's image arrives during the deletion, or finds the new stop position.
        final String[] error = new String[1];
        await("an error", () -> (error[0] = archive.pollForErrorResponse()) != null);
        contains("cannot extend recording " + source.id, error[0]);
        hear(archive, "DELETE");
        equal(List.of((long)FRAME, 1), List.of(archive.getStopPosition(source.id), source.files()));
    }

    static void segmentsMigrateToEitherEnd()
    {
        final Source live = Source.on(IPC, 2 * SEGMENT).fill(3 * SEGMENT);
        final Source before = beside(live, IPC, FRAME, 2 * SEGMENT);
        deleted(before, 2, archive.migrateSegments(before.id, live.id), 0);
        final Source behind = beside(live.stop(), IPC, 3 * SEGMENT, 4 * SEGMENT + FRAME);
        refused(0, "preexisting dst segment file", () -> archive.migrateSegments(behind.id, live.id));
        deleted(live, 1, archive.truncateRecording(live.id, 3 * SEGMENT), 3);
        deleted(behind, 2, archive.migrateSegments(behind.id, live.id), 0);
        live.resume(behind.end).fill(behind.end + TERM).stop();
        Reader.of(archive, live.id, FRAME, -1).endsAt(live.end);
    }

    static void whatDoesNotFitDoesNotMigrate()
    {
        final Source to = Source.stopped(SEGMENT, SEGMENT + FRAME), lacking = beside(to, IPC, 0, SEGMENT);
        equal(true, new File(directory, lacking.id + "-0.rec").delete());
        Map.of(
            "is still active", Source.on(IPC, 0),
            "srcSegmentFileLength=262144 dstSegmentFileLength=131072", beside(to, "aeron:ipc?term-length=262144", 0, 0),
            "srcTermBufferLength=131072 dstTermBufferLength=65536", beside(to, "aeron:ipc?term-length=131072", 0, 0),
            "srcInitialTermId=8 dstInitialTermId=7", beside(to, "aeron:ipc?init-term-id=8", 0, 0),
            "dstStreamId=" + to.stream, Source.stopped(0, 0),
            "srcMtuLength=2048 dstMtuLength=1408", beside(to, "aeron:ipc?mtu=2048", 0, 0),
            "not contiguous srcStartPosition=0 srcStopPosition=1024", beside(to, IPC, 0, FRAME),
            "not on segment boundary of src recording seamPosition=131072", beside(to, IPC, TERM, SEGMENT),
            "missing src segment file", lacking)
            .forEach((words, from) -> refused(0, words, () -> archive.migrateSegments(from.id, to.id)));
    }

    private static Source beside(final Source other, final String channel, final long start, final long stop)
    {
        return new Source(channel, other.stream, start, true).fill(stop).stop();
    }

    private static void deleted(final Source source, final long expected, final long answered, final int filesLeft)
    {
        equal(expected, answered);
        hear(archive, "DELETE");
        equal(source.id, signalledId);
        equal(filesLeft, source.files());
    }
}
