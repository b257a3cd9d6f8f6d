// Sends one request that fails, and prints the error reason.
import { ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ErrorInfoSchema } from "./gen/google/rpc/error_details_pb";
import { SearchService } from "./gen/omma/v1/search_service_pb";

createClient(SearchService, createGrpcTransport({ baseUrl: `http://${process.argv[2]}` }))
    .search({ collection: "absent", query: { target: { case: "text", value: "a cup" } } })
    .catch((error) => console.log(ConnectError.from(error).findDetails(ErrorInfoSchema)[0]?.reason));
