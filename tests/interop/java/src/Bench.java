import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;

/** Speed of the client with a broker. */
class Bench {
    /** NAMESERVER TOPIC COUNT BYTES: ns per message sent, with 256 in flight. */
    static String send(String[] w) throws Exception {
        DefaultMQProducer p = Clients.producer(w[0], w[1]);
        int n = Integer.parseInt(w[2]);
        byte[] body = new byte[Integer.parseInt(w[3])];
        Semaphore free = new Semaphore(256);
        AtomicReference<Throwable> failed = new AtomicReference<>();
        long began = System.nanoTime();
        for (int i = 0; i < n; i++) {
            free.acquire();
            p.send(new Message(w[1], "t", body), new SendCallback() {
                public void onSuccess(SendResult r) { free.release(); }
                public void onException(Throwable e) { failed.set(e); free.release(); }
            });
        }
        free.acquire(256);
        long took = System.nanoTime() - began;
        p.shutdown();
        Console.check(failed.get() == null, "" + failed.get());
        return "" + took / n;
    }

    /** Returns the milliseconds that the JVM has spent compiling. */
    static String compileTime(String[] none) {
        return "" + java.lang.management.ManagementFactory.getCompilationMXBean().getTotalCompilationTime();
    }
}
