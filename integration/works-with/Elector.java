import java.util.List;
import org.apache.hadoop.ha.ActiveStandbyElector;
import org.apache.zookeeper.ZooDefs.Ids;

/** An election candidate for the `hadoop` script. Prints each elector callback. Arguments: connect string, name. */
public class Elector implements ActiveStandbyElector.ActiveStandbyElectorCallback {
    public static void main(String[] arguments) throws Exception {
        var elector = new ActiveStandbyElector(
                arguments[0], 30_000, "/hadoop-ha/cluster", Ids.OPEN_ACL_UNSAFE, List.of(), new Elector(), 3, null);
        elector.ensureParentZNode();
        elector.joinElection(arguments[1].getBytes());
        System.in.read();
    }

    public void becomeActive() {
        System.out.println("event: active");
    }

    public void becomeStandby() {
        System.out.println("event: standby");
    }

    public void enterNeutralMode() {
        System.out.println("event: neutral");
    }

    public void fenceOldActive(byte[] name) {
        System.out.println("event: fence " + new String(name));
    }

    public void notifyFatalError(String message) {
        System.out.println("event: error " + message);
    }
}
