import java.util.HexFormat;
import java.util.TreeSet;

import org.agrona.SystemUtil;

import static java.nio.charset.StandardCharsets.UTF_8;

/**
 * Loads each file as Aeron's driver does, and prints one line for it. The line has NAME=VALUE for each property that
 * begins with "test.", in the order of the names. A value is in hexadecimal UTF-8, without the white space at
 * its end, which Taranis drops.
 */
public class PropertiesPeer
{
    public static void main(final String[] files)
    {
        System.out.println("READY");
        for (final String file : files)
        {
            SystemUtil.loadPropertiesFile(file);
            final StringBuilder line = new StringBuilder();
            for (final String name : new TreeSet<>(System.getProperties().stringPropertyNames()))
            {
                if (name.startsWith("test."))
                {
                    final byte[] value = System.clearProperty(name).stripTrailing().getBytes(UTF_8);
                    line.append(name).append('=').append(HexFormat.of().formatHex(value)).append(' ');
                }
            }
            System.out.println(line.toString().trim());
        }
    }
}
