// Reads the configs in DATA_IDS and then listens to them. Prints each content that the SDK returns,
// as "GOT data-id content". Argument: a node's address. Compiles with nacos-sdk-go 2.2.2 too.
package main

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/common/constant"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

func exitOnError(err error) {
	if err != nil {
		fmt.Println("FAIL", err)
		os.Exit(2)
	}
}

func main() {
	host, port, err := net.SplitHostPort(os.Args[1])
	exitOnError(err)
	number, err := strconv.ParseUint(port, 10, 64)
	exitOnError(err)
	configs, err := clients.NewConfigClient(vo.NacosClientParam{
		ClientConfig:  constant.NewClientConfig(constant.WithLogDir("log"), constant.WithCacheDir("cache")),
		ServerConfigs: []constant.ServerConfig{*constant.NewServerConfig(host, number)},
	})
	exitOnError(err)
	report := func(_, _, dataID, content string) { fmt.Println("GOT", dataID, content) }
	for _, dataID := range strings.Split(os.Getenv("DATA_IDS"), ",") {
		config := vo.ConfigParam{DataId: dataID, Group: "G", OnChange: report}
		content, err := configs.GetConfig(config)
		exitOnError(err)
		report("", "G", dataID, content)
		exitOnError(configs.ListenConfig(config))
	}
	select {}
}
