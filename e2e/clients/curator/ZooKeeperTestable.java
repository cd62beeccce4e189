package org.apache.zookeeper;

import java.io.IOException;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;

/**
 * Replaces the Java client's class of this name, with which Curator's tests simulate an expired session.
 *
 * <p>The original reports the expiry before it marks the client as closed. If Curator reacts in between, it really closes
 * the session, and the ephemeral znodes disappear earlier than the tests expect. This also happens with Apache ZooKeeper.
 * This class marks the client first, as the client itself does after a real expiry.
 */
class ZooKeeperTestable implements Testable {
    private final ClientCnxn connection;

    ZooKeeperTestable(ClientCnxn connection) {
        this.connection = connection;
    }

    @Override
    public void injectSessionExpiration() {
        connection.state = ZooKeeper.States.CLOSED;
        queueEvent(new WatchedEvent(EventType.None, KeeperState.Expired, null));
        connection.eventThread.queueEventOfDeath();
        connection.sendThread.getClientCnxnSocket().onClosing();
    }

    @Override
    public void queueEvent(WatchedEvent event) {
        connection.eventThread.queueEvent(event);
    }

    @Override
    public void closeSocket() throws IOException {
        connection.sendThread.testableCloseSocket();
    }
}
