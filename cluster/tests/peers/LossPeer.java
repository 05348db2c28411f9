// Runs Aeron's LossStat on a driver's loss report (04 §5.2).
//
// The property aeron.dir names the driver directory. Prints READY, and then the output of LossStat.

import io.aeron.samples.LossStat;

public class LossPeer
{
    public static void main(final String[] args) throws Exception
    {
        System.out.println("READY");
        LossStat.main(args);
    }
}
