package shim;

import org.junit.platform.engine.*;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

import java.io.*;

/** Run OUT CLASS [METHOD-REGEX]: writes a line for each case to OUT/results.tsv, and keeps each case's logs. */
public final class Run implements TestExecutionListener
{
    public static volatile File caseDir;
    /** Whether a process of this case has ignored SIGTERM. */
    static volatile boolean hasHung;
    private static File out;
    private long start;

    public static void main(final String[] args)
    {
        caseDir = out = new File(args[0]);
        final PostDiscoveryFilter filter = (test) -> FilterResult.includedIf(args.length < 3 ||
            !(test.getSource().orElse(null) instanceof MethodSource method) || method.getMethodName().matches(args[2]));
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass("io.aeron." + args[1])).filters(filter).build(), new Run());
        Runtime.getRuntime().halt(0);
    }

    public void executionStarted(final TestIdentifier test)
    {
        start = System.nanoTime();
        if (!test.isTest()) return;
        hasHung = false;
        caseDir = new File(out, name(test));
        org.agrona.IoUtil.delete(caseDir, true);
        caseDir.mkdirs();
        try
        {
            final PrintStream log = new PrintStream(new FileOutputStream(new File(caseDir, "jvm.log")), true);
            System.setOut(log);
            System.setErr(log);
        }
        catch (final IOException ex)
        {
            throw new UncheckedIOException(ex);
        }
    }

    public void executionSkipped(final TestIdentifier test, final String reason)
    {
        start = System.nanoTime();
        record(test, "skip", reason);
    }

    public void executionFinished(final TestIdentifier test, final TestExecutionResult result)
    {
        final Throwable cause = result.getThrowable().orElse(null);
        if (!test.isTest() && null == cause) return;
        if (null != cause) cause.printStackTrace();
        Child.closeLeftovers();
        if (hasHung) record(test, "hang", "A Taranis process has ignored SIGTERM.");
        record(test, switch (result.getStatus()) { case SUCCESSFUL -> "pass"; case ABORTED -> "skip"; default -> "fail"; },
            null == cause ? "" : cause.toString());
    }

    private static String name(final TestIdentifier test)
    {
        final String last = test.getUniqueIdObject().getLastSegment().getValue();
        return (test.getSource().orElse(null) instanceof MethodSource method ? method.getMethodName() : "class") +
            (last.startsWith("#") ? "." + last.substring(1) : "");
    }

    private void record(final TestIdentifier test, final String status, final String why)
    {
        try (FileWriter results = new FileWriter(new File(out, "results.tsv"), true))
        {
            results.write(String.format("%s\t%s\t%.1f\t%.600s%n", name(test), status,
                (System.nanoTime() - start) / 1e9, why.replaceAll("\\s+", " ")));
        }
        catch (final IOException ex)
        {
            throw new UncheckedIOException(ex);
        }
    }
}
