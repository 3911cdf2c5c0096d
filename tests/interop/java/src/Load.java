import java.util.*;
import java.util.concurrent.*;
import org.apache.commons.lang3.reflect.FieldUtils;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.exception.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.*;
import org.apache.rocketmq.remoting.exception.RemotingException;

/**
 * A producer of all kinds of messages in the topic Orders, and its consumers. The consumers start from the last offset,
 * and fail at the first attempt for some messages. The body of a message is its kind and its number.
 */
class Load extends Thread {
    private static final String TOPIC = "Orders", POISON = "poison";
    private static final String[] KINDS = {"plain", "level", "timer", "transaction", "retry"};
    private static final Map<String, Load> loads = new ConcurrentHashMap<>();

    private final String[] login; // USER PASSWORD NAMESERVER MILLIS
    private final TransactionMQProducer producer;
    private final Map<String, String> acknowledged = new ConcurrentHashMap<>(); // broker names by body
    private final Map<String, Set<String>> consumed = new ConcurrentHashMap<>(); // bodies by group
    private final Map<String, DefaultMQPushConsumer> consumers = new ConcurrentHashMap<>();
    private volatile boolean ending;

    /** NAME COMMAND ARGUMENTS... */
    static String run(String[] w) throws Exception {
        Load load = loads.get(w[0]);
        switch (w[1]) {
            case "open": loads.put(w[0], new Load(Arrays.copyOfRange(w, 2, w.length))); return "";
            case "produce": load.start(); return "";
            case "finish": load.ending = true; load.join(); return "";
            case "poison": return load.poison(w[2]);
            case "targets": return load.targets(w[2]);
            case "acknowledged": return "" + Collections.frequency(load.acknowledged.values(), w[2]);
            case "consume": return load.consume(w[2], Boolean.parseBoolean(w[3]));
            case "pause": Console.promptly(load.consumers.remove(w[2])::shutdown); return "";
            case "commit": return load.commit();
            case "missing": return load.missing(w[2]);
            case "close": return loads.remove(w[0]).close();
            default: throw new IllegalArgumentException(w[1]);
        }
    }

    /** USER PASSWORD NAMESERVER MILLIS: MILLIS replaces the intervals of routes and heartbeats, unless it is 0. */
    private Load(String[] login) throws Exception {
        this.login = login;
        setDaemon(true);
        producer = new TransactionMQProducer("shop", Secured.hook(login));
        configure(producer);
        producer.setSendMsgTimeout(60000);
        producer.setTransactionListener(new TransactionListener() {
            public LocalTransactionState executeLocalTransaction(Message m, Object none) { return LocalTransactionState.UNKNOW; }
            public LocalTransactionState checkLocalTransaction(MessageExt m) { return LocalTransactionState.COMMIT_MESSAGE; }
        });
        producer.start();
    }

    private void configure(ClientConfig c) {
        c.setNamesrvAddr(login[2]);
        c.setInstanceName("load" + System.nanoTime());
        c.setMqClientApiTimeout(60000);
        int millis = Integer.parseInt(login[3]);
        if (millis == 0) return;
        c.setPollNameServerInterval(millis);
        c.setHeartbeatBrokerInterval(millis);
    }

    @Override public void run() {
        Random random = new Random(1); // kinds in turn would always get the same queues
        try {
            for (int i = 0; !ending; i++) {
                String kind = KINDS[random.nextInt(KINDS.length)];
                send(kind, kind + " " + i);
                Thread.sleep(10);
            }
        } catch (InterruptedException e) { } // the process ends
    }

    private void send(String kind, String body) throws InterruptedException {
        Message m = new Message(TOPIC, body.getBytes());
        if (kind.equals("level")) m.setDelayTimeLevel(1);
        if (kind.equals("timer")) m.setDelayTimeMs(1000);
        try {
            SendResult r = kind.equals("transaction") ? producer.sendMessageInTransaction(m, null) : producer.send(m);
            if (r.getSendStatus() == SendStatus.SEND_OK) acknowledged.put(body, r.getMessageQueue().getBrokerName());
        } catch (MQClientException | RemotingException | MQBrokerException e) { } // it is not acknowledged
    }

    /** Sends a message that no consumer can process to a broker. */
    private String poison(String broker) throws Exception {
        return "" + producer.send(new Message(TOPIC, POISON.getBytes()), new MessageQueue(TOPIC, broker, 0)).getSendStatus();
    }

    /** Returns the names of the brokers among which the producer now chooses for a topic. */
    private String targets(String topic) throws Exception {
        Set<String> names = new TreeSet<>();
        producer.getDefaultMQProducerImpl().invokeMessageQueueSelector(new Message(topic, new byte[1]), (queues, m, none) -> {
            for (MessageQueue q : queues) names.add(q.getBrokerName());
            return queues.get(0);
        }, null, 60000);
        return String.join(" ", names);
    }

    private String consume(String group, boolean pops) throws Exception {
        DefaultMQPushConsumer c = new DefaultMQPushConsumer(group, Secured.hook(login));
        configure(c);
        c.setClientRebalance(!pops);
        c.setConsumeThreadMin(2);
        c.setConsumeThreadMax(2);
        c.setMaxReconsumeTimes(2);
        c.subscribe(TOPIC, "*");
        Arrays.fill((int[]) FieldUtils.readField(c.getDefaultMQPushConsumerImpl(), "popDelayLevel", true), 1); // seconds
        Set<String> done = consumed.computeIfAbsent(group, none -> ConcurrentHashMap.newKeySet());
        c.registerMessageListener((MessageListenerConcurrently) (ms, ctx) -> {
            String body = Clients.body(ms.get(0));
            if (body.equals(POISON) && !pops || body.startsWith("retry") && ms.get(0).getReconsumeTimes() == 0)
                return ConsumeConcurrentlyStatus.RECONSUME_LATER;
            done.add(body);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        c.start();
        consumers.put(group, c);
        return "";
    }

    /** Commits the offsets now. By itself a client does so after 10 s, and then every 5 s. */
    private String commit() {
        for (DefaultMQPushConsumer c : consumers.values()) c.getDefaultMQPushConsumerImpl().persistConsumerOffset();
        return "";
    }

    /** Returns the acknowledged messages that a group has not processed, or nothing. */
    private String missing(String group) {
        Map<String, String> left = new TreeMap<>(acknowledged);
        left.keySet().removeAll(consumed.get(group));
        return left.isEmpty() ? "" : String.format("%d: %.500s", left.size(), left);
    }

    private String close() throws Exception {
        ending = true;
        join();
        for (DefaultMQPushConsumer c : consumers.values()) Console.promptly(c::shutdown);
        Console.promptly(producer::shutdown);
        return "";
    }
}
