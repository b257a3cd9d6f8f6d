// Package omma is the Go client of Omma, an image search engine.
//
// A [Client] is a connection to a cluster, and a [Collection] stores, changes and finds images. Both are safe for
// concurrent use. By default, a read sees every write that was acknowledged before it began.
//
// Requests are retried until their deadline, and retried writes are idempotent. Errors have the type [*Error]; use
// [errors.Is] to compare them with a [Reason]. The generated package [omma/ommav1] covers the rest of the API: see
// [Client.Conn].
package omma

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// The default of the coordinator's --max-message-bytes.
const maxMessageBytes = 32 << 20

// A Client is a connection to a cluster. One is enough for a program.
type Client struct {
	conn    *grpc.ClientConn
	timeout time.Duration
	// Whether any request has reached a server. Before the first one does, a failure suggests a wrong endpoint.
	hasConnected atomic.Bool
}

// An Option configures [NewClient].
type Option func(*settings)

type settings struct {
	token       tokenSource
	tls         *tls.Config
	timeout     time.Duration
	dialOptions []grpc.DialOption
}

// WithAPIKey sends an API key or a token with each request.
func WithAPIKey(key string) Option {
	return WithTokenSource(func(context.Context) (string, error) { return key, nil })
}

// WithTokenSource gets the token for each request from a function, which can renew a JWT before it expires. The
// function must be safe for concurrent use.
func WithTokenSource(token func(context.Context) (string, error)) Option {
	return func(s *settings) { s.token = token }
}

// WithTLS configures TLS for an https endpoint, for example with a private certificate authority or a client
// certificate.
func WithTLS(config *tls.Config) Option { return func(s *settings) { s.tls = config } }

// WithTimeout sets the timeout, including retries, of requests whose context has no deadline. The default is 30
// seconds.
func WithTimeout(timeout time.Duration) Option { return func(s *settings) { s.timeout = timeout } }

// WithDialOptions passes options to gRPC, such as a tracing handler. They override the client's defaults.
func WithDialOptions(options ...grpc.DialOption) Option {
	return func(s *settings) { s.dialOptions = append(s.dialOptions, options...) }
}

// NewClient returns a client for a coordinator's gRPC port, such as "http://127.0.0.1:7700", or "https://…" for TLS.
// It connects on the first request, and balances requests across the host's addresses in round-robin order.
func NewClient(endpoint string, options ...Option) (*Client, error) {
	s := settings{timeout: 30 * time.Second}
	for _, option := range options {
		option(&s)
	}

	address, err := url.Parse(endpoint)
	if err != nil || address.Hostname() == "" || (address.Scheme != "http" && address.Scheme != "https") {
		return nil, invalidArgument("the endpoint %q must have the form http://HOST:PORT or https://HOST:PORT", endpoint)
	}
	transportCredentials := credentials.NewTLS(s.tls)
	port := "443"
	if address.Scheme == "http" {
		if s.tls != nil {
			return nil, invalidArgument("WithTLS needs an endpoint that begins with https://")
		}
		transportCredentials = insecure.NewCredentials()
		port = "80"
	}

	// gRPC's default reconnect backoff grows to two minutes, which exceeds the request timeout.
	reconnect := backoff.Config{BaseDelay: minBackoff, Multiplier: 2, Jitter: 0.2, MaxDelay: maxBackoff}
	client := &Client{timeout: s.timeout}
	dialOptions := []grpc.DialOption{
		grpc.WithTransportCredentials(transportCredentials),
		grpc.WithChainUnaryInterceptor(client.intercept),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 10 * time.Second}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
	}
	if s.token != nil {
		dialOptions = append(dialOptions, grpc.WithPerRPCCredentials(s.token))
	}

	target := "dns:///" + net.JoinHostPort(address.Hostname(), cmp.Or(address.Port(), port))
	if client.conn, err = grpc.NewClient(target, append(dialOptions, s.dialOptions...)...); err != nil {
		return nil, invalidArgument("%v", err)
	}
	return client, nil
}

// Close closes the connection, and cancels all pending requests.
func (c *Client) Close() error { return c.conn.Close() }

// Conn returns the connection for use with the stubs of [omma/ommav1]. All RPCs carry the client's credentials. Unary
// RPCs also get its timeout, retries and error types, and a request ID if they have none.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

type tokenSource func(context.Context) (string, error)

func (source tokenSource) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token, err := source(ctx)
	token = strings.TrimSpace(token)
	if err != nil || token == "" {
		return nil, err
	}
	return map[string]string{"authorization": "Bearer " + token}, nil
}

// RequireTransportSecurity returns false, so that API keys also work on loopback and behind a service mesh.
func (tokenSource) RequireTransportSecurity() bool { return false }
