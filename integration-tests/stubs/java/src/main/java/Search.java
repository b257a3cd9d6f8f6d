import com.google.rpc.ErrorInfo;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.util.concurrent.TimeUnit;
import omma.v1.Query;
import omma.v1.SearchRequest;
import omma.v1.SearchServiceGrpc;

/** Searches by text: Search HOST:PORT COLLECTION TEXT. */
public class Search {
    public static void main(String[] arguments) throws Exception {
        var channel = Grpc.newChannelBuilder(arguments[0], InsecureChannelCredentials.create()).build();
        var query = Query.newBuilder().setText(arguments[2]).setK(3);
        var request = SearchRequest.newBuilder().setCollection(arguments[1]).setQuery(query).build();
        try {
            for (var hit : SearchServiceGrpc.newBlockingStub(channel).search(request).getHitsList()) {
                System.out.println(hit.getId() + " " + hit.getScore());
            }
        } catch (StatusRuntimeException error) {
            for (var detail : StatusProto.fromThrowable(error).getDetailsList()) {
                if (detail.is(ErrorInfo.class)) {
                    System.err.println(detail.unpack(ErrorInfo.class).getReason());
                }
            }
            throw error;
        } finally {
            channel.shutdown().awaitTermination(5, TimeUnit.SECONDS);
        }
    }
}
