package zab;

import java.io.IOException;
import java.net.InetSocketAddress;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/** A connection factory that opens no port, and starts a standalone zab-server in place of the given server. */
public final class Standalone extends NIOServerCnxnFactory {
    private InetSocketAddress address;
    private ZabProcess process;

    @Override
    public void configure(InetSocketAddress address, int maxClientCnxns, int backlog, boolean secure) {
        this.address = address;
        this.maxClientCnxns = maxClientCnxns;
        this.secure = secure;
    }

    @Override
    public void startup(ZooKeeperServer server, boolean start) throws IOException, InterruptedException {
        process = new ZabProcess(ZabProcess.writeConfig(
                "dataDir=" + server.getTxnLogFactory().getSnapDir().getParent(),
                "dataLogDir=" + server.getTxnLogFactory().getDataLogDir().getParent(),
                "tickTime=" + server.getTickTime(),
                "maxClientCnxns=" + maxClientCnxns,
                "reconfigEnabled=" + server.isReconfigEnabled(),
                (secure ? "secureClientPort=" : "clientPort=") + getLocalPort()));
        if (!process.isAlive()) {
            throw new IOException("zab-server refused to start");
        }
    }

    @Override
    public void shutdown() {
        if (process != null) {
            process.kill();
        }
    }

    @Override
    public InetSocketAddress getLocalAddress() {
        return address;
    }

    @Override
    public int getLocalPort() {
        return address.getPort();
    }
}
