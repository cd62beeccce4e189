package org.apache.curator.test.compatibility;

import java.util.concurrent.CountDownLatch;
import org.apache.curator.test.Timing;

/**
 * Replaces Curator's class of this name for TestReconfiguration, and has only the methods that it needs.
 *
 * <p>Those tests wait for a configuration change, and then assert on a connection string that Curator updates on
 * another thread. https://github.com/apache/curator/pull/1271 reports this race with Apache ZooKeeper. A pause after
 * each wait lets that thread finish.
 */
public class Timing2 extends Timing {
    private static final long PAUSE_MS = 300;

    public Timing2() {}

    private Timing2(double multiple) {
        super(multiple);
    }

    public int tickTime() {
        return milliseconds() / 10;
    }

    public Timing2 forSleepingABit() {
        return new Timing2(0.25);
    }

    @Override
    public boolean awaitLatch(CountDownLatch latch) {
        boolean isReached = super.awaitLatch(latch);
        try {
            Thread.sleep(PAUSE_MS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        return isReached;
    }
}
