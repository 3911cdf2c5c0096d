import java.io.*;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.broker.BrokerController;
import org.apache.rocketmq.common.*;
import org.apache.rocketmq.common.namesrv.NamesrvConfig;
import org.apache.rocketmq.namesrv.NamesrvController;
import org.apache.rocketmq.remoting.netty.*;
import org.apache.rocketmq.store.*;
import org.apache.rocketmq.store.config.MessageStoreConfig;
import org.apache.rocketmq.store.stats.BrokerStatsManager;

/** Name servers, brokers and stores. */
class Servers {
    private static final Map<String, Runnable> running = new ConcurrentHashMap<>();
    private static final Map<String, BrokerController> brokers = new ConcurrentHashMap<>();
    static final Map<String, MessageStore> stores = new ConcurrentHashMap<>(); // also those of brokers

    /** PORT HOME */
    static String nameServer(String[] w) throws Exception {
        NamesrvConfig c = new NamesrvConfig();
        c.setRocketmqHome(w[1]);
        c.setKvConfigPath(w[1] + "/kv.json");
        NettyServerConfig net = new NettyServerConfig();
        net.setListenPort(Integer.parseInt(w[0]));
        NamesrvController s = new NamesrvController(c, net);
        Console.check(s.initialize(), "the name server does not start");
        s.start();
        running.put(w[0], s::shutdown);
        return "";
    }

    /** NAME SETTING=VALUE... as in a broker's file */
    static String broker(String[] w) throws Exception {
        Properties p = new Properties();
        for (String s : Arrays.copyOfRange(w, 1, w.length)) p.setProperty(s.substring(0, s.indexOf('=')), s.substring(s.indexOf('=') + 1));
        BrokerConfig c = new BrokerConfig();
        NettyServerConfig net = new NettyServerConfig();
        NettyClientConfig client = new NettyClientConfig();
        MessageStoreConfig store = new MessageStoreConfig();
        for (Object o : new Object[] {c, net, client, store}) MixAll.properties2Object(p, o);
        BrokerController b = new BrokerController(c, net, client, store);
        b.getConfiguration().registerConfig(p);
        synchronized (Servers.class) { // concurrent starts share jar files, and one closes them for both
            Console.check(b.initialize(), "the broker does not start");
        }
        b.start();
        if (store.getHaMasterAddress() != null) // 5.3.3 applies this key before the slave's client exists
            b.getMessageStore().updateHaMasterAddress(store.getHaMasterAddress());
        running.put(w[0], b::shutdown);
        brokers.put(w[0], b);
        stores.put(w[0], b.getMessageStore());
        return "";
    }

    /** PORT DIRECTORY: opens a store without a broker. Its port for slaves is its name. */
    static String store(String[] w) throws Exception {
        MessageStoreConfig c = new MessageStoreConfig();
        c.setHaListenPort(Integer.parseInt(w[0]));
        c.setStorePathRootDir(w[1]);
        c.setTimerWheelEnable(false);
        BrokerStatsManager stats = new BrokerStatsManager("DefaultCluster", false);
        MessageStore s = new DefaultMessageStore(c, stats, null, new BrokerConfig(), new ConcurrentHashMap<>());
        Console.check(s.load(), "the store does not open");
        s.start();
        running.put(w[0], () -> {
            s.shutdown();
            stats.shutdown();
        });
        stores.put(w[0], s);
        return "";
    }

    /** NAME: registers a broker now. After its start a broker without a connection does so only after 10 s. */
    static String register(String[] w) {
        brokers.get(w[0]).registerBrokerAll(true, false, true);
        return "";
    }

    /** NAME: copies the tables of a slave's master now, which it does each minute. */
    static String copy(String[] w) {
        brokers.get(w[0]).getSlaveSynchronize().syncAll();
        return "";
    }

    /** NAME */
    static String stop(String[] w) {
        running.remove(w[0]).run();
        stores.remove(w[0]);
        return "";
    }
}
