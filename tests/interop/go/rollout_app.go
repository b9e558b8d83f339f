// An application that obeys its configs. tests/interop/rollouts/fleet.rs describes the protocol.
package main

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/naming_client"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

// The SDK's cache of this host's address, which it reports to the server. The SDK has no setting for it.
//
//go:linkname reportedIP github.com/nacos-group/nacos-sdk-go/v2/util.localIP
var reportedIP string

func exitOnError(err error) {
	if err != nil {
		fmt.Println("FAIL", err)
		os.Exit(2)
	}
}

func rolloutApp(nodes []string) {
	reportedIP = os.Getenv("CLIENT_IP")
	settings := parameters(nodes, "")
	settings.ClientConfig.Username, settings.ClientConfig.Password = "", ""
	configs, err := clients.NewConfigClient(settings)
	exitOnError(err)
	instanceIP := os.Getenv("INSTANCE_IP")
	var registry naming_client.INamingClient
	if instanceIP != "" {
		registry, err = clients.NewNamingClient(settings)
		exitOnError(err)
	}
	deregister := func() {
		if registry != nil {
			_, err := registry.DeregisterInstance(vo.DeregisterInstanceParam{
				ServiceName: "app", Ip: instanceIP, Port: 80, Ephemeral: true})
			exitOnError(err)
		}
	}
	shutDown := func() {
		deregister()
		os.Exit(0)
	}
	go func() {
		_, _ = os.Stdin.Read(make([]byte, 1))
		shutDown()
	}()
	var hasStarted atomic.Bool
	apply := func(_, _, dataID, content string) {
		fmt.Println("GOT", dataID, content)
		var err error
		isRefresh := hasStarted.Swap(true)
		if content == "leak" {
			time.AfterFunc(48*time.Second, func() { os.Exit(1) })
		}
		switch {
		case content == "exit", content == "no-refresh" && isRefresh, content == "no-start" && !isRefresh:
			os.Exit(1)
		case content == "crash":
			time.AfterFunc(7*time.Second, func() { os.Exit(1) })
		case content == "shutdown":
			shutDown()
		case content == "deregister":
			deregister()
		case content == "hang":
		case registry != nil:
			_, err = registry.RegisterInstance(vo.RegisterInstanceParam{
				ServiceName: "app", Ip: instanceIP, Port: 80, Ephemeral: true, Weight: 1, Enable: true, Healthy: true})
		}
		exitOnError(err)
	}
	// The SDK calls a new listener with the current content, because it has no cached copy.
	for _, dataID := range strings.Split(os.Getenv("DATA_IDS"), ",") {
		exitOnError(configs.ListenConfig(vo.ConfigParam{DataId: dataID, Group: "G", OnChange: apply}))
	}
	select {}
}
