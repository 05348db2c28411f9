// Aeron's own look at a driver's loss report (04 §5.2).
//
// The driver's directory is the property aeron.dir. Prints READY, then what LossStat prints.

import io.aeron.samples.LossStat;

public class LossPeer
{
    public static void main(final String[] args) throws Exception
    {
        System.out.println("READY");
        LossStat.main(args);
    }
}
