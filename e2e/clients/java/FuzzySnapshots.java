import java.io.*;
import java.lang.reflect.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.jute.BinaryOutputArchive;
import org.apache.jute.OutputArchive;
import org.apache.jute.Record;
import org.apache.zookeeper.data.*;
import org.apache.zookeeper.server.*;
import org.apache.zookeeper.server.persistence.*;
import org.apache.zookeeper.txn.*;

/**
 * Makes Apache ZooKeeper write snapshots while random transactions change its tree.
 *
 * <p>Usage: {@code java -cp 'JARS/*' FuzzySnapshots.java FIRST_SEED COUNT}, with the jars of any release from 3.4 on.
 * server/testkit/src/fuzzy_snapshots.rs describes the output.
 */
public class FuzzySnapshots {
    static final int CREATE = 1, DELETE = 2, SET_DATA = 5, SET_ACL = 7, MULTI = 14, CREATE_CONTAINER = 19;
    static final int CREATE_TTL = 21, CREATE_SESSION = -10, CLOSE_SESSION = -11;

    /** The names are few, so that a path is often deleted and created again within one snapshot. */
    static final String[] NAMES = {"a", "b", "c"};
    static final String QUOTA = "/zookeeper/quota/a";
    static final List<ACL> OPEN = List.of(new ACL(31, new Id("world", "anyone")));

    // These exist from release 3.5 or 3.6 on.
    static final Class<?> CONTAINER_TXN = txnClass("CreateContainerTxn"), TTL_TXN = txnClass("CreateTTLTxn");
    static final Class<?> CLOSE_TXN = txnClass("CloseSessionTxn"), DIGEST = txnClass("TxnDigest");
    static final Method PROCESS_MEMBER = Arrays.stream(DataTree.class.getMethods())
        .filter(it -> it.getName().equals("processTxn") && List.of(it.getParameterTypes()).contains(boolean.class))
        .findAny().orElse(null);

    record Change(int type, Record txn) {}

    final Random random;
    final File directory;
    final FileTxnSnapLog files;
    final ConcurrentHashMap<Long, Integer> sessions = new ConcurrentHashMap<>();
    /** The zxids of the session closes that do not list their ephemeral znodes. */
    final StringBuilder unlistedCloses = new StringBuilder();
    /** The applied members of the unfinished multi, which a snapshot can see. */
    final List<Txn> members = new ArrayList<>();
    int membersLeft;
    long zxid, session;
    /** The most steps at each point of the snapshot. It is 0 at other times. */
    int stepsMax;

    /** Lets transactions run wherever the serializer reads a part of the state. */
    final DataTree tree = new DataTree() {
        @Override
        public void serialize(OutputArchive archive, String tag) throws IOException {
            interleave();
            super.serialize(archive, tag);
            interleave();
        }

        @Override
        public DataNode getNode(String path) {
            interleave();
            DataNode node = super.getNode(path);
            interleave();
            return node;
        }
    };

    FuzzySnapshots(long seed, File directory) throws IOException {
        this.random = new Random(new SplittableRandom(seed).nextLong());
        this.directory = directory;
        this.files = new FileTxnSnapLog(directory, directory);
    }

    public static void main(String[] arguments) throws Exception {
        DataOutputStream out = new DataOutputStream(new BufferedOutputStream(System.out));
        // ZooKeeper's log must not get into the output.
        System.setOut(new PrintStream(OutputStream.nullOutputStream()));
        System.setProperty("zookeeper.forceSync", "no");
        System.setProperty("zookeeper.preAllocSize", "1");
        System.setProperty("zookeeper.extendedTypesEnabled", "true");
        Path directory = Files.createTempDirectory("fuzzy-snapshots");
        long first = Long.parseLong(arguments[0]), count = Long.parseLong(arguments[1]);
        for (long seed = first; seed < first + count; seed++) {
            out.writeLong(seed);
            new FuzzySnapshots(seed, directory.toFile()).run(out);
        }
        out.flush();
        Files.delete(directory.resolve("version-2"));
        Files.delete(directory);
    }

    void run(DataOutputStream out) throws Exception {
        runTransactions(10 + random.nextInt(50));
        long snapshotZxid = zxid;
        File snapshot = new File(directory, "version-2/snapshot." + Long.toHexString(snapshotZxid));
        writeSnapshot(snapshot);
        runTransactions(random.nextInt(3));
        files.commit();
        files.close();
        File log = new File(directory, "version-2/log.1");
        out.writeLong(snapshotZxid);
        for (byte[] part : List.of(
            Files.readAllBytes(snapshot.toPath()), Files.readAllBytes(log.toPath()),
            bytes(print(tree, sessions)), bytes(load()), bytes(unlistedCloses.toString()))) {
            out.writeInt(part.length);
            out.write(part);
        }
        Files.delete(snapshot.toPath());
        Files.delete(log.toPath());
    }

    void writeSnapshot(File file) throws Exception {
        FileSnap writer = new FileSnap(file.getParentFile());
        stepsMax = 1 + random.nextInt(8);
        interleave();
        try {
            FileSnap.class.getMethod("serialize", DataTree.class, Map.class, File.class, boolean.class)
                .invoke(writer, tree, sessions, file, false);
        } catch (NoSuchMethodException e) {
            FileSnap.class.getMethod("serialize", DataTree.class, Map.class, File.class)
                .invoke(writer, tree, sessions, file);
        }
        stepsMax = 0;
    }

    /** Returns the tree that ZooKeeper itself loads from the files, or nothing if it cannot. */
    String load() throws IOException {
        DataTree loaded = new DataTree();
        Map<Long, Integer> loadedSessions = new ConcurrentHashMap<>();
        Class<?>[] listener = {FileTxnSnapLog.PlayBackListener.class};
        Object ignore = Proxy.newProxyInstance(listener[0].getClassLoader(), listener, (proxy, method, values) -> null);
        FileTxnSnapLog reader = new FileTxnSnapLog(directory, directory);
        try {
            reader.restore(loaded, loadedSessions, (FileTxnSnapLog.PlayBackListener) ignore);
            return print(loaded, loadedSessions);
        } catch (Exception e) {
            return "";
        } finally {
            reader.close();
        }
    }

    void interleave() {
        int most = stepsMax;
        // A transaction looks up znodes too.
        stepsMax = 0;
        try {
            for (int left = random.nextInt(most + 1); left > 0; left--) step();
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
        stepsMax = most;
    }

    void runTransactions(int count) throws Exception {
        for (long end = zxid + count; zxid < end || membersLeft > 0; ) step();
    }

    /** Applies one transaction, or one member of a multi. */
    void step() throws Exception {
        if (membersLeft > 0) {
            applyMember(change());
            return;
        }
        zxid++;
        int kind = random.nextInt(20);
        if (sessions.isEmpty() || (kind < 3 && sessions.size() < 3)) {
            session = 0x100 + zxid;
            apply(new Change(CREATE_SESSION, new CreateSessionTxn(30_000)));
            return;
        }
        List<Long> open = new ArrayList<>(new TreeSet<>(sessions.keySet()));
        session = open.get(random.nextInt(open.size()));
        if (kind < 5) {
            if (CLOSE_TXN == null) unlistedCloses.append(zxid).append(' ');
            apply(new Change(CLOSE_SESSION, CLOSE_TXN == null ? null : txn(CLOSE_TXN, ephemerals())));
        } else if (kind < 7) {
            membersLeft = 2 + random.nextInt(3);
            applyMember(change());
        } else if (kind < 9) {
            apply(quotaChange());
        } else if (kind < 12) {
            String path = existingPath();
            apply(new Change(SET_ACL, new SetACLTxn(path, acl(), stat(path).getAversion() + 1)));
        } else {
            apply(change());
        }
    }

    List<String> ephemerals() {
        return new ArrayList<>(new TreeSet<>(tree.getEphemerals(session)));
    }

    /** Returns a create, a delete or a setData that fits the tree. */
    Change change() throws Exception {
        String path = existingPath();
        String child = (path.equals("/") ? "" : path) + "/" + NAMES[random.nextInt(NAMES.length)];
        long owner = stat(path).getEphemeralOwner();
        int kind = random.nextInt(10);
        if (kind < 3 && !path.equals("/") && tree.getChildren(path, null, null).isEmpty()) {
            return new Change(DELETE, new DeleteTxn(path));
        }
        if (kind < 8 && owner <= 0 && child.length() <= "/a/a/a".length() && stat(child) == null) {
            return create(child, random.nextInt(8));
        }
        return new Change(SET_DATA, new SetDataTxn(path, data(), stat(path).getVersion() + 1));
    }

    Change create(String path, int mode) throws Exception {
        int cversion = nextCversion(path);
        if (mode == 0 && CONTAINER_TXN != null) {
            return new Change(CREATE_CONTAINER, txn(CONTAINER_TXN, path, data(), acl(), cversion));
        }
        if (mode == 1 && TTL_TXN != null) {
            return new Change(CREATE_TTL, txn(TTL_TXN, path, data(), acl(), cversion, 1_000_000_000_000L));
        }
        return new Change(CREATE, new CreateTxn(path, data(), acl(), mode >= 5, cversion));
    }

    /** Returns the next step of setting or deleting the quota on /a. */
    Change quotaChange() {
        String[] paths = {QUOTA, QUOTA + "/zookeeper_limits", QUOTA + "/zookeeper_stats"};
        int present = (int) Arrays.stream(paths).filter(path -> stat(path) != null).count();
        if (present == paths.length || (present > 0 && random.nextInt(3) == 0)) {
            return new Change(DELETE, new DeleteTxn(paths[present - 1]));
        }
        String path = paths[present];
        return new Change(CREATE, new CreateTxn(path, bytes("count=90,bytes=-1"), OPEN, false, nextCversion(path)));
    }

    int nextCversion(String path) {
        return stat(path.substring(0, path.lastIndexOf('/'))).getCversion() + 1;
    }

    String existingPath() {
        String path = "";
        for (int tries = random.nextInt(9); tries > 0; tries--) {
            String child = path + "/" + NAMES[random.nextInt(NAMES.length)];
            if (stat(child) != null) path = child;
        }
        return path.isEmpty() ? "/" : path;
    }

    StatPersisted stat(String path) {
        DataNode node = tree.getNode(path);
        return node == null ? null : node.stat;
    }

    byte[] data() {
        return random.nextInt(8) == 0 ? null : bytes("v".repeat(random.nextInt(4)) + zxid);
    }

    /** Returns the open list, one that other znodes may have, or a new one. Each lets a test read the znode. */
    List<ACL> acl() {
        int kind = random.nextInt(4);
        String user = "user" + (kind == 1 ? random.nextInt(2) : zxid) + ":hash";
        return kind == 0 ? OPEN : List.of(new ACL(31, new Id("digest", user)), new ACL(17, OPEN.get(0).getId()));
    }

    TxnHeader header(int type) {
        return new TxnHeader(session, (int) zxid, zxid, 1_800_000_000_000L + zxid, type);
    }

    void apply(Change change) throws Exception {
        files.processTransaction(header(change.type), tree, sessions, change.txn);
        log(change);
    }

    /** Applies a member as DataTree does within a multi. Only the last member advances the tree's zxid. */
    void applyMember(Change change) throws Exception {
        membersLeft--;
        if (PROCESS_MEMBER == null) {
            tree.processTxn(header(change.type), change.txn);
        } else {
            PROCESS_MEMBER.invoke(tree, header(change.type), change.txn, membersLeft > 0);
        }
        ByteArrayOutputStream encoded = new ByteArrayOutputStream();
        change.txn.serialize(BinaryOutputArchive.getArchive(encoded), "request");
        members.add(new Txn(change.type, encoded.toByteArray()));
        if (membersLeft == 0) {
            log(new Change(MULTI, new MultiTxn(new ArrayList<>(members))));
            members.clear();
        }
    }

    void log(Change change) throws Exception {
        Request request = new Request(session, (int) zxid, change.type, header(change.type), change.txn, zxid);
        if (DIGEST != null) {
            Record digest = txn(DIGEST, 2, DataTree.class.getMethod("getTreeDigest").invoke(tree));
            Request.class.getMethod("setTxnDigest", DIGEST).invoke(request, digest);
        }
        files.append(request);
    }

    static String print(DataTree tree, Map<Long, Integer> sessions) throws Exception {
        StringBuilder text = new StringBuilder("sessions " + new TreeSet<>(sessions.keySet()) + "\n");
        print(tree, "/", text);
        return text.toString();
    }

    static void print(DataTree tree, String path, StringBuilder text) throws Exception {
        // Release 3.4 lacks this znode.
        if (path.equals("/zookeeper/config")) return;
        StatPersisted stat = tree.getNode(path).stat;
        byte[] data = tree.getData(path, new Stat(), null);
        text.append(path + " " + (data == null ? "null" : new String(data, StandardCharsets.UTF_8)) + " ");
        try {
            for (ACL acl : tree.getACL(path, new Stat())) {
                text.append(acl.getId().getScheme() + ":" + acl.getId().getId() + ":" + acl.getPerms() + ",");
            }
        } catch (RuntimeException e) {
            text.append("missing-acl");
        }
        for (long number : new long[] {
            stat.getCzxid(), stat.getMzxid(), stat.getCtime(), stat.getMtime(), stat.getVersion(),
            stat.getCversion(), stat.getAversion(), stat.getEphemeralOwner(), stat.getPzxid()}) {
            text.append(" " + number);
        }
        text.append("\n");
        for (String name : new TreeSet<>(tree.getChildren(path, null, null))) {
            print(tree, (path.equals("/") ? "" : path) + "/" + name, text);
        }
    }

    static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    static Class<?> txnClass(String name) {
        try {
            return Class.forName("org.apache.zookeeper.txn." + name);
        } catch (ClassNotFoundException e) {
            return null;
        }
    }

    static Record txn(Class<?> type, Object... fields) throws Exception {
        for (Constructor<?> constructor : type.getConstructors()) {
            if (constructor.getParameterCount() == fields.length) return (Record) constructor.newInstance(fields);
        }
        throw new NoSuchMethodException(type.getName());
    }
}
