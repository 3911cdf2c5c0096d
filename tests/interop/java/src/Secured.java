import java.util.*;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.acl.common.*;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.*;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.*;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.*;

/** Clients that sign their requests. All commands take USER PASSWORD NAMESERVER. */
class Secured {
    static AclClientRPCHook hook(String[] w) { return new AclClientRPCHook(new SessionCredentials(w[0], w[1], "token")); }

    /** COMMAND ARGUMENTS... */
    static String admin(String[] w) throws Exception { return Admin.runWith(hook(w), Arrays.copyOfRange(w, 2, w.length)); }

    static void configure(ClientConfig c, String[] w) {
        c.setNamesrvAddr(w[2]);
        c.setInstanceName("secured" + System.nanoTime());
        c.setMqClientApiTimeout(60000);
        c.setPollNameServerInterval(500);
        c.setUseTLS(true); // as -Dtls.enable=true does for all clients of a process
    }

    /** TOPIC GROUP FORBIDDEN: sends and consumes a message over TLS, and fails to send to the forbidden topic. */
    static String clients(String[] w) throws Exception {
        DefaultMQProducer p = new DefaultMQProducer("producers", hook(w));
        configure(p, w);
        p.setSendMsgTimeout(60000);
        p.start();
        Console.await("a message is accepted", () -> send(p, w[3]) == 0);
        Console.await("a message is denied", () -> send(p, w[5]) == 16);
        DefaultMQPushConsumer c = new DefaultMQPushConsumer(w[4], hook(w));
        configure(c, w);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.subscribe(w[3], "*");
        Queue<MessageExt> got = Clients.note(c);
        c.start();
        Console.await("the message is consumed", () -> got.stream().anyMatch(m -> Clients.body(m).equals("java")));
        c.shutdown();
        p.shutdown();
        return "";
    }

    /** REPLIER PASSWORD: the first user asks in Questions, and the second one replies. Both send traces. */
    static String request(String[] w) throws Exception {
        String[] other = {w[3], w[4], w[2]};
        DefaultMQProducer asker = new DefaultMQProducer("askers", hook(w), true, null);
        DefaultMQProducer replier = new DefaultMQProducer("repliers", hook(other));
        DefaultMQPushConsumer c = new DefaultMQPushConsumer("experts", hook(other), new AllocateMessageQueueAveragely(), true, null);
        configure(asker, w);
        configure(replier, other);
        configure(c, other);
        replier.setSendMsgTimeout(60000);
        c.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        c.subscribe("Questions", "*");
        Queue<MessageExt> questions = Clients.note(c);
        asker.start();
        replier.start();
        c.start();
        CompletableFuture<Message> reply = new CompletableFuture<>();
        asker.request(new Message("Questions", "why".getBytes()), new RequestCallback() {
            public void onSuccess(Message m) { if (m != null) reply.complete(m); }
            public void onException(Throwable e) { reply.completeExceptionally(e); }
        }, 300000);
        Console.await("the request is consumed", () -> !questions.isEmpty());
        replier.send(MessageUtil.createReplyMessage(questions.peek(), "because".getBytes()));
        Console.await("the reply", reply::isDone);
        reply.get();
        endRequest = () -> {
            c.shutdown();
            replier.shutdown();
            asker.shutdown();
        };
        return "";
    }

    /** Stops the clients of request. They send their traces in the background, and a shutdown can drop the last ones. */
    static volatile Runnable endRequest;

    /** Returns the code of the answer. The key is not ASCII, because the signature covers it. */
    static int send(DefaultMQProducer p, String topic) throws Exception {
        try { p.send(new Message(topic, "t", "cl\u00e9", "java".getBytes())); return 0; }
        catch (MQClientException e) { return e.getResponseCode(); }
    }
}
