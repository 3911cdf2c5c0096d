import java.net.InetSocketAddress;
import java.util.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.store.MessageStore;

/** Appends to RocketMQ's store. */
class Appends {
    private static final int KEY = 12, UNIQUE_KEY = 32;
    private static final String TAG = "paid";

    /**
     * NAME TOPIC QUEUES BODY COUNT: appends messages with a tag and keys to the queues in turn, and returns the
     * nanoseconds until all are dispatched. The store needs the properties both as a map and encoded.
     */
    static String fill(String[] w) throws Exception {
        MessageStore store = Servers.stores.get(w[0]);
        int queues = Integer.parseInt(w[2]), count = Integer.parseInt(w[4]);
        Random random = new Random(1);
        byte[] body = new byte[Integer.parseInt(w[3])];
        random.nextBytes(body);
        StringBuilder digits = new StringBuilder();
        while (digits.length() < count + UNIQUE_KEY) digits.append(Character.forDigit(random.nextInt(16), 16));
        InetSocketAddress host = new InetSocketAddress("127.0.0.1", 10911);
        long began = System.nanoTime();
        for (int i = 0; i < count; i++) {
            MessageExtBrokerInner m = new MessageExtBrokerInner();
            m.setTopic(w[1]);
            m.setQueueId(i % queues);
            m.setBody(body);
            m.setBornHost(host);
            m.setStoreHost(host);
            m.setTags(TAG);
            m.setKeys(digits.substring(i, i + KEY));
            MessageAccessor.putProperty(m, "UNIQ_KEY", digits.substring(i, i + UNIQUE_KEY));
            m.setPropertiesString(MessageDecoder.messageProperties2String(m.getProperties()));
            Console.check(store.putMessage(m).isOk(), "the store refuses a message");
        }
        while (store.dispatchBehindBytes() > 0) Thread.sleep(1);
        return Long.toString(System.nanoTime() - began);
    }
}
