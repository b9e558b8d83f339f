// The Go application. ../fleet.py describes the protocol.
package main

import (
	"bufio"
	"fmt"
	"log"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/config_client"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/naming_client"
	"github.com/nacos-group/nacos-sdk-go/v2/common/constant"
	"github.com/nacos-group/nacos-sdk-go/v2/model"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

const group = "DEFAULT_GROUP"

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func execute(configs config_client.IConfigClient, naming naming_client.INamingClient, words []string) error {
	name := words[1]
	switch words[0] {
	case "READ":
		content, err := configs.GetConfig(vo.ConfigParam{DataId: name, Group: group})
		fmt.Println("VALUE", name, content)
		return err
	case "REGISTER":
		_, err := naming.RegisterInstance(vo.RegisterInstanceParam{
			ServiceName: name, Ip: words[2], Port: must(strconv.ParseUint(words[3], 10, 16)),
			Ephemeral: true, Weight: 1, Enable: true, Healthy: true})
		return err
	case "LISTEN":
		return configs.ListenConfig(vo.ConfigParam{DataId: name, Group: group,
			OnChange: func(_, _, _, content string) { fmt.Println("CONFIG", name, content) }})
	case "SUBSCRIBE":
		return naming.Subscribe(&vo.SubscribeParam{ServiceName: name,
			SubscribeCallback: func(instances []model.Instance, _ error) {
				line := []any{"VIEW", name}
				for _, instance := range instances {
					port := strconv.FormatUint(instance.Port, 10)
					if !instance.Healthy {
						port += "!"
					}
					line = append(line, port)
				}
				fmt.Println(line...)
			}})
	}
	panic(words[0])
}

func main() {
	settings := vo.NacosClientParam{ClientConfig: constant.NewClientConfig(
		constant.WithUsername(os.Args[2]),
		constant.WithPassword(os.Args[3]),
		// Otherwise the SDK would hide an empty list from the test.
		constant.WithUpdateCacheWhenEmpty(true),
		constant.WithLogDir("log"),
		constant.WithCacheDir("cache"),
	)}
	for _, server := range strings.Split(os.Args[1], ",") {
		address := netip.MustParseAddrPort(server)
		settings.ServerConfigs = append(settings.ServerConfigs,
			*constant.NewServerConfig(address.Addr().String(), uint64(address.Port())))
	}
	configs, naming := must(clients.NewConfigClient(settings)), must(clients.NewNamingClient(settings))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if err := execute(configs, naming, strings.Fields(input.Text())); err != nil {
			fmt.Println(err)
			fmt.Println("FAILED", input.Text())
		} else {
			fmt.Println("DONE", input.Text())
		}
	}
}
