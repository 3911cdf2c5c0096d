import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.exception.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.exception.RemotingException;

/** A consumer that runs while brokers stop and start. */
class Reader {
    private static final Map<String, Reader> readers = new ConcurrentHashMap<>();

    final DefaultMQPushConsumer consumer;
    final Set<String> seen = ConcurrentHashMap.newKeySet();
    final AtomicLong total = new AtomicLong(), last = new AtomicLong(System.nanoTime()), pause = new AtomicLong();

    /** NAMESERVER TOPIC FIRST COUNT: sends numbered messages from FIRST, each until a broker accepts it. */
    static String send(String[] w) throws Exception {
        DefaultMQProducer p = Clients.producer(w[0], w[1]);
        int first = Integer.parseInt(w[2]), n = Integer.parseInt(w[3]);
        for (int i = first; i < first + n; i++) {
            Message m = new Message(w[1], "t", "k" + i, ("" + i).getBytes());
            Console.await("sent " + i, () -> {
                try { return p.send(m).getSendStatus() == SendStatus.SEND_OK; }
                catch (MQClientException | RemotingException | MQBrokerException e) { return false; } // the master is dead
            });
        }
        p.shutdown();
        return "";
    }

    /**
     * NAMESERVER TOPIC GROUP MILLIS [HEARTBEAT]: starts a consumer with a processing time per message and
     * a heartbeat interval in ms. A restarted RocketMQ broker refuses pulls until the next heartbeat.
     */
    static String read(String[] w) throws Exception {
        readers.put(w[2], new Reader(w));
        return "";
    }

    /** NAMESERVER TOPIC GROUP COUNT: consumes messages with queue locks, and returns their bodies. */
    static String readInOrder(String[] w) throws Exception {
        DefaultMQPushConsumer c = Clients.consumer(w[0], w[2], w[1], "*");
        Queue<String> got = new ConcurrentLinkedQueue<>();
        c.registerMessageListener((MessageListenerOrderly) (ms, ctx) -> { got.add(Clients.body(ms.get(0))); return ConsumeOrderlyStatus.SUCCESS; });
        c.start();
        Console.await("messages in order", () -> got.size() >= Integer.parseInt(w[3]));
        c.shutdown();
        return String.join(" ", got);
    }

    Reader(String[] w) throws Exception {
        consumer = Clients.consumer(w[0], w[2], w[1], "*");
        consumer.setConsumeThreadMin(1);
        consumer.setConsumeThreadMax(1);
        consumer.setPullThresholdForQueue(32); // so that it has to pull often
        if (w.length > 4) consumer.setHeartbeatBrokerInterval(Integer.parseInt(w[4]));
        long millis = Long.parseLong(w[3]);
        consumer.registerMessageListener((MessageListenerConcurrently) (ms, ctx) -> {
            for (MessageExt m : ms) {
                long now = System.nanoTime(), quiet = now - last.getAndSet(now);
                if (total.get() > 0) pause.accumulateAndGet(quiet, Math::max);
                seen.add(Clients.body(m));
                total.incrementAndGet();
                try { Thread.sleep(millis); } catch (InterruptedException e) { return ConsumeConcurrentlyStatus.RECONSUME_LATER; }
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }

    /** GROUP: number of messages, number of duplicates, and longest pause in ms. */
    static String progress(String[] w) {
        Reader r = readers.get(w[0]);
        long distinct = r.seen.size();
        return distinct + " " + (r.total.get() - distinct) + " " + r.pause.get() / 1_000_000;
    }

    /** GROUP: commits the offsets now. By itself the client starts to do so after 10 s. */
    static String commit(String[] w) {
        readers.get(w[0]).consumer.getDefaultMQPushConsumerImpl().persistConsumerOffset();
        return "";
    }

    /** GROUP */
    static String end(String[] w) {
        readers.remove(w[0]).consumer.shutdown();
        return "";
    }
}
