package zab;

import java.util.Collections;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import javassist.CannotCompileException;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtMethod;
import javassist.expr.ExprEditor;
import javassist.expr.FieldAccess;

/**
 * `Redirect TESTS_JAR DIRECTORY` writes copies of Apache's classes that start zab-server, and prints the test classes
 * that use one of the fixtures.
 */
public final class Redirect {
    private static final String PACKAGE = "org.apache.zookeeper.";
    private static final String PEER = "server.quorum.QuorumPeer";
    private static final String FIXTURES = ".*\\.(QuorumBase|QuorumUtil|QuorumPeerTestBase\\$MainThread)";
    private static final ClassPool POOL = ClassPool.getDefault();

    public static void main(String[] arguments) throws Exception {
        for (CtClass changed : List.of(factory(), server(), peer(), peerMain(), beans())) {
            changed.writeFile(arguments[1]);
        }
        try (JarFile jar = new JarFile(arguments[0])) {
            for (JarEntry entry : Collections.list(jar.entries())) {
                if (entry.getName().endsWith(".class")) {
                    visit(POOL.get(entry.getName().replace(".class", "").replace('/', '.')), arguments[1]);
                }
            }
        }
    }

    private static CtClass factory() throws Exception {
        CtClass type = get("server.ServerCnxnFactory");
        type.getDeclaredMethod("createFactory", new CtClass[0]).setBody("return new zab.Standalone();");
        return type;
    }

    /** No test may pass because a Java server has answered it. */
    private static CtClass server() throws Exception {
        CtClass type = get("server.ZooKeeperServer");
        type.getDeclaredMethod("startup").setBody("throw new AssertionError((Object) \"the test starts a Java server\");");
        return type;
    }

    private static CtClass peer() throws Exception {
        CtClass type = get(PEER);
        type.getDeclaredMethod("start").setBody("zab.Members.start(this);");
        type.getDeclaredMethod("shutdown").setBody("zab.Members.stop(this);");
        type.getDeclaredMethod("getPeerState").setBody("return zab.Members.state(this);");
        for (String name : List.of("getAddrs", "getClientAddress", "getQuorumVerifier")) {
            type.getDeclaredMethod(name, new CtClass[0]).insertBefore("zab.Members.refresh(this);");
        }
        type.getDeclaredMethod("getClientPort").insertBefore("if (getClientAddress() != null) return getClientAddress().getPort();");
        return type;
    }

    private static CtClass peerMain() throws Exception {
        CtClass type = get(PEER + "Main");
        type.getDeclaredMethod("initializeAndRun").setBody("{ quorumPeer = getQuorumPeer(); zab.Members.run(quorumPeer, $1[0]); }");
        return type;
    }

    /** The fixtures wait for JMX beans, which only a Java server has. */
    private static CtClass beans() throws Exception {
        CtClass type = get("test.JMXEnv");
        for (CtMethod method : type.getDeclaredMethods()) {
            if (method.getName().matches("setUp|tearDown|dump|ensure(All|Only|None|Parent)")) {
                method.setBody("return ($r) new java.util.HashSet();");
            }
        }
        return type;
    }

    private static void visit(CtClass type, String directory) throws Exception {
        if (type.getName().matches("[^$]*Test")
                && (type.subclassOf(get("test.ClientBase"))
                        || type.subclassOf(get(PEER + "TestBase"))
                        || type.getRefClasses().stream().anyMatch(name -> name.matches(FIXTURES)))) {
            System.out.println(type.getName().substring(PACKAGE.length()));
        }
        if (type.getSimpleName().equals("QuorumSSLTest")) {
            // Each test makes two keys, and those of 4096 bits take up to a minute.
            type.getDeclaredMethod("createKeyPair").setBody(
                    "return " + PACKAGE + "common.X509TestHelpers.generateRSAKeyPair();");
            type.writeFile(directory);
            type.defrost();
        }
        if (type.getRefClasses().contains(PACKAGE + PEER)) {
            type.instrument(new ExprEditor() {
                @Override
                public void edit(FieldAccess access) throws CannotCompileException {
                    String field = access.getFieldName();
                    if (access.isReader() && access.getClassName().equals(PACKAGE + PEER) && field.matches("leader|follower|observer")) {
                        access.replace("$_ = ($r) zab.Members.role($0, \"" + field + "\", $type);");
                    }
                }
            });
            type.writeFile(directory);
        }
    }

    private static CtClass get(String name) throws Exception {
        return POOL.get(PACKAGE + name);
    }
}
