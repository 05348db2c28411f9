// Runs Aeron's AeronStat on our driver's counters (04 §5.1).
//
// The property aeron.dir names the driver directory. Prints READY, one report of AeronStat, and
// then DONE.

import io.aeron.samples.AeronStat;

public class StatPeer
{
    public static void main(final String[] args) throws Exception
    {
        System.out.println("READY");
        AeronStat.main(new String[]{"watch=false"});
        System.out.println("DONE");
    }
}
