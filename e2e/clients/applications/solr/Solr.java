import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.impl.CloudSolrClient;
import org.apache.solr.client.solrj.request.CollectionAdminRequest;
import org.apache.solr.common.SolrInputDocument;
import org.apache.solr.common.cloud.DocCollection;
import org.apache.solr.common.cloud.ZkStateReader;
import org.apache.solr.embedded.JettyConfig;
import org.apache.solr.embedded.JettySolrRunner;

/**
 * Two SolrCloud nodes with a replicated collection. Each write creates an alias, which passes through the
 * Overseer's queue in the ensemble, and adds a document. The system property "chroot" is the parent of Solr's znode.
 */
public final class Solr extends Application {
    private CloudSolrClient client;

    public static void main(String[] arguments) {
        new Solr().run(arguments);
    }

    @Override
    void start(String connectString, int[] ports) throws Exception {
        String chroot = System.getProperty("chroot", "") + "/solr";
        System.setProperty("zkHost", connectString + chroot);
        System.setProperty("createZkChroot", "true");
        System.setProperty("solr.default.confdir", Path.of(Solr.class.getResource("/configset").toURI()).toString());
        for (int id = 0; id < 2; id++) {
            Path home = Files.createDirectories(Path.of("node-" + id).toAbsolutePath());
            Files.writeString(home.resolve("solr.xml"), """
                    <solr>
                      <solrcloud>
                        <str name="host">127.0.0.1</str>
                        <int name="hostPort">%d</int>
                        <str name="hostContext">solr</str>
                      </solrcloud>
                      <metrics enabled="false"/>
                    </solr>""".formatted(ports[id]));
            new JettySolrRunner(home.toString(), new Properties(), JettyConfig.builder().setPort(ports[id]).build()).start();
        }
        client = new CloudSolrClient.Builder(List.of(connectString.split(",")), Optional.of(chroot)).build();
        if (isResumed) {
            client.connect();
            ZkStateReader.from(client).waitForState(
                    "numbers", 4, TimeUnit.MINUTES, (nodes, state) -> DocCollection.isFullyActive(nodes, state, 1, 2));
        } else {
            CollectionAdminRequest.createCollection("numbers", "_default", 1, 2).process(client);
        }
    }

    @Override
    void write(int number) throws Exception {
        CollectionAdminRequest.createAlias("alias-" + number, "numbers").process(client);
        client.add("numbers", new SolrInputDocument("id", "" + number));
    }

    @Override
    void verify(List<Integer> acknowledged) throws Exception {
        client.commit("numbers");
        var documents = client.query("numbers", new SolrQuery("*:*").setRows(10_000)).getResults();
        expectAll(acknowledged, documents.stream().map(it -> Integer.valueOf((String) it.get("id"))).toList());
        for (int number : acknowledged) {
            // The client knows an alias only from its watch.
            client.query("alias-" + number, new SolrQuery("*:*"));
        }
        // A new collection needs the watches of both nodes and of the client.
        CollectionAdminRequest.createCollection("last", "_default", 1, 2).process(client);
        client.add("last", new SolrInputDocument("id", "0"));
    }
}
