// One dubbo-go provider or consumer with application-level discovery. In a process of its own, a
// consumer knows only what the server has. It prints one line: a provider when it starts to serve,
// and a consumer after its first call.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"time"

	"dubbo.apache.org/dubbo-go/v3"
	"dubbo.apache.org/dubbo-go/v3/client"
	"dubbo.apache.org/dubbo-go/v3/common/constant"
	"dubbo.apache.org/dubbo-go/v3/metadata"
	"dubbo.apache.org/dubbo-go/v3/protocol"
	"dubbo.apache.org/dubbo-go/v3/protocol/triple/triple_protocol"
	"dubbo.apache.org/dubbo-go/v3/registry"
	"dubbo.apache.org/dubbo-go/v3/server"
	"google.golang.org/protobuf/types/known/wrapperspb"

	// Only the extensions in use, because the package "imports" takes minutes longer to build.
	_ "dubbo.apache.org/dubbo-go/v3/cluster/cluster/available"
	_ "dubbo.apache.org/dubbo-go/v3/cluster/cluster/failover"
	_ "dubbo.apache.org/dubbo-go/v3/cluster/cluster/zoneaware"
	_ "dubbo.apache.org/dubbo-go/v3/cluster/loadbalance/random"
	_ "dubbo.apache.org/dubbo-go/v3/filter/accesslog"
	_ "dubbo.apache.org/dubbo-go/v3/filter/echo"
	_ "dubbo.apache.org/dubbo-go/v3/filter/exec_limit"
	_ "dubbo.apache.org/dubbo-go/v3/filter/generic"
	_ "dubbo.apache.org/dubbo-go/v3/filter/graceful_shutdown"
	_ "dubbo.apache.org/dubbo-go/v3/filter/token"
	_ "dubbo.apache.org/dubbo-go/v3/filter/tps"
	_ "dubbo.apache.org/dubbo-go/v3/metadata/mapping/metadata"
	_ "dubbo.apache.org/dubbo-go/v3/metadata/report/nacos"
	_ "dubbo.apache.org/dubbo-go/v3/protocol/triple"
	_ "dubbo.apache.org/dubbo-go/v3/proxy/proxy_factory"
	_ "dubbo.apache.org/dubbo-go/v3/registry/directory"
	_ "dubbo.apache.org/dubbo-go/v3/registry/nacos"
	_ "dubbo.apache.org/dubbo-go/v3/registry/protocol"
	_ "dubbo.apache.org/dubbo-go/v3/registry/servicediscovery"
)

var (
	address     = flag.String("server", "", "address of a node, such as 127.0.0.1:8848")
	role        = flag.String("role", "", "provider or consumer")
	application = flag.String("application", "", "application name (default: the role)")
	service     = flag.String("interface", "greet.Greeter", "name of the interface")
	storage     = flag.String("metadata", "local", "metadata type: local or remote")
	namespace   = flag.String("namespace", "", "namespace ID")
	username    = flag.String("username", "", "user name")
	password    = flag.String("password", "", "password")
)

// report is the standard output, which Dubbo's log must not share.
var report = os.Stdout

// Greeter is the provider's service.
type Greeter struct{}

// Greet returns a greeting for a name.
func (*Greeter) Greet(_ context.Context, name *wrapperspb.StringValue) (*wrapperspb.StringValue, error) {
	return wrapperspb.String("hello " + name.Value), nil
}

// greet describes the method as generated code would.
var greet = server.MethodInfo{
	Name:        "Greet",
	Type:        constant.CallUnary,
	ReqInitFunc: func() any { return new(wrapperspb.StringValue) },
	MethodFunc: func(ctx context.Context, args []any, handler any) (any, error) {
		greeting, err := handler.(*Greeter).Greet(ctx, args[0].(*wrapperspb.StringValue))
		return triple_protocol.NewResponse(greeting), err
	},
}

func main() {
	flag.Parse()
	os.Stdout = os.Stderr
	if err := run(); err != nil {
		fmt.Fprintln(report, "FAIL", err)
		os.Exit(1)
	}
}

func run() error {
	if *address == "" || (*role != "provider" && *role != "consumer") {
		return fmt.Errorf("pass -server, and -role provider or -role consumer")
	}
	if *application == "" {
		*application = *role
	}
	// Without this, Dubbo would register another interface's address.
	if err := os.Setenv("DUBBO_IP_TO_REGISTRY", "127.0.0.1"); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	port := listener.Addr().(*net.TCPAddr).Port
	if err := listener.Close(); err != nil {
		return err
	}
	options := []dubbo.InstanceOption{
		dubbo.WithName(*application),
		dubbo.WithRegistry(registry.WithNacos(), registry.WithAddress(*address),
			registry.WithNamespace(*namespace), registry.WithUsername(*username),
			registry.WithPassword(*password), registry.WithRegisterService(),
			registry.WithoutUseAsConfigCenter(), registry.WithoutUseAsMetaReport()),
		dubbo.WithMetadataReport(metadata.WithNacos(), metadata.WithAddress(*address),
			metadata.WithNamespace(*namespace), metadata.WithUsername(*username),
			metadata.WithPassword(*password)),
		dubbo.WithProtocol(protocol.WithTriple(), protocol.WithIp("127.0.0.1"), protocol.WithPort(port)),
		dubbo.WithMetadataServiceProtocol(constant.TriProtocol),
	}
	if *storage == "remote" {
		options = append(options, dubbo.WithRemoteMetadata())
	}
	instance, err := dubbo.NewInstance(options...)
	if err != nil {
		return err
	}
	if *role == "provider" {
		return provide(instance)
	}
	return consume(instance)
}

func provide(instance *dubbo.Instance) error {
	provider, err := instance.NewServer()
	if err != nil {
		return err
	}
	info := &server.ServiceInfo{InterfaceName: *service, Methods: []server.MethodInfo{greet}}
	if err := provider.Register(&Greeter{}, info, server.WithInterface(*service)); err != nil {
		return err
	}
	fmt.Fprintln(report, "ok   the provider is starting")
	return provider.Serve()
}

func consume(instance *dubbo.Instance) error {
	consumer, err := instance.NewClient()
	if err != nil {
		return err
	}
	connection, err := consumer.DialWithInfo(*service, &client.ClientInfo{InterfaceName: *service, MethodNames: []string{"Greet"}})
	if err != nil {
		return err
	}
	deadline := time.Now().Add(30 * time.Second)
	for {
		var greeting wrapperspb.StringValue
		err := connection.CallUnary(context.Background(), []any{wrapperspb.String("consumer")}, &greeting, "Greet")
		if err == nil && greeting.Value == "hello consumer" {
			fmt.Fprintln(report, "ok   a new consumer calls the provider")
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("received %q: %v", greeting.Value, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
