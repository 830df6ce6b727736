import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** The job that the `flink` script runs. Keeps a running sum of an endless stream. */
public class Counting {
    public static void main(String[] arguments) throws Exception {
        var flink = StreamExecutionEnvironment.getExecutionEnvironment();
        var ones = new DataGeneratorSource<>(index -> 1L, Long.MAX_VALUE, RateLimiterStrategy.perSecond(5), Types.LONG);
        flink.fromSource(ones, WatermarkStrategy.noWatermarks(), "ones").keyBy(one -> 0).reduce(Long::sum).print();
        flink.execute("counting");
    }
}
