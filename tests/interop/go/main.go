// Config and naming cases for nacos-sdk-go/v2 (gRPC). Arguments: "config" or "naming", then the
// node addresses. Prints one line per case. Prints KILL to request that a node be killed, then
// waits for a line on standard input.
package main

import (
	"bufio"
	"crypto/md5"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/config_client"
	"github.com/nacos-group/nacos-sdk-go/v2/common/constant"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

const (
	group = "interop"
	soon  = 45 * time.Second
)

var made, failed int

func check(name string, body func() error) {
	if err := body(); err != nil {
		failed++
		fmt.Printf("FAIL %s: %.300s\n", name, strings.ReplaceAll(err.Error(), "\n", " "))
		return
	}
	fmt.Println("ok   " + name)
}

// Returns a credential from the environment, or the default.
func given(name string) string {
	if value := os.Getenv(name); value != "" {
		return value
	}
	return "nacos"
}

func parameters(servers []string, namespace string) vo.NacosClientParam {
	made++
	var configs []constant.ServerConfig
	for _, server := range servers {
		address, isSecure := strings.CutPrefix(server, "https://")
		scheme := "http"
		if isSecure {
			scheme = "https"
		}
		host, port, _ := strings.Cut(address, ":")
		number, _ := strconv.ParseUint(port, 10, 64)
		configs = append(configs, *constant.NewServerConfig(host, number, constant.WithScheme(scheme)))
	}
	here := fmt.Sprintf("client-%d", made)
	config := constant.NewClientConfig(
		constant.WithNamespaceId(namespace),
		// A client with credentials logs in before its first request.
		constant.WithUsername(given("CLIENT_USER")),
		constant.WithPassword(given("CLIENT_PASSWORD")),
		constant.WithTimeoutMs(5000),
		constant.WithNotLoadCacheAtStart(true),
		constant.WithDisableUseSnapShot(true),
		// Otherwise the client ignores the removal of a service's last instance.
		constant.WithUpdateCacheWhenEmpty(true),
		constant.WithLogDir(here+"/log"),
		constant.WithCacheDir(here+"/cache"),
	)
	if folder := os.Getenv("TLS_FOLDER"); folder != "" {
		config.TLSCfg = constant.TLSConfig{Appointed: true, Enable: true, CaFile: folder + "/ca.pem"}
	}
	return vo.NacosClientParam{ClientConfig: config, ServerConfigs: configs}
}

func connect(servers []string, namespace string) config_client.IConfigClient {
	client, err := clients.NewConfigClient(parameters(servers, namespace))
	if err != nil {
		fmt.Println("FAIL connect:", err)
		os.Exit(1)
	}
	return client
}

func publish(used config_client.IConfigClient, dataID, content string) error {
	done, err := used.PublishConfig(vo.ConfigParam{DataId: dataID, Group: group, Content: content})
	if err == nil && !done {
		err = errors.New("publish of " + dataID + ": false")
	}
	return err
}

func remove(used config_client.IConfigClient, dataID string) error {
	done, err := used.DeleteConfig(vo.ConfigParam{DataId: dataID, Group: group})
	if err == nil && !done {
		err = errors.New("removal of " + dataID + ": false")
	}
	return err
}

// Retries a read until it returns the expected content, because another node may lag briefly.
func becomes(used config_client.IConfigClient, dataID, wanted string) error {
	var found string
	for tries := 0; tries < 100; tries++ {
		found, _ = used.GetConfig(vo.ConfigParam{DataId: dataID, Group: group})
		if found == wanted {
			return nil
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Errorf("%s is %.80q", dataID, found)
}

func eventually(action func() error) error {
	var err error
	for tries := 0; tries < 20; tries++ {
		if err = action(); err == nil {
			return nil
		}
		time.Sleep(500 * time.Millisecond)
	}
	return err
}

// Runs the steps in order and returns the first error.
func all(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	subject, nodes := os.Args[1], os.Args[2:]
	if subject == "naming" {
		naming(nodes)
	} else {
		configurations(nodes)
	}
	if failed > 0 {
		fmt.Println(failed, "failed")
		os.Exit(1)
	}
	fmt.Println("all passed")
}

func configurations(nodes []string) {
	client, other := connect(nodes, ""), connect(nodes[len(nodes)-1:], "")
	publishes := func(used config_client.IConfigClient, dataID, content string) func() error {
		return func() error { return publish(used, dataID, content) }
	}
	reads := func(used config_client.IConfigClient, dataID, content string) func() error {
		return func() error { return becomes(used, dataID, content) }
	}
	// With LASTS set, publish and read for that many seconds.
	if lasts, err := strconv.Atoi(os.Getenv("LASTS")); err == nil {
		last := time.Now().Add(time.Duration(lasts) * time.Second)
		check("publish, get all the time", func() error {
			for turn := 0; time.Now().Before(last); turn++ {
				content := fmt.Sprintf("turn %d", turn)
				if err := publish(client, "lasting-go", content); err != nil {
					return err
				}
				if err := becomes(client, "lasting-go", content); err != nil {
					return err
				}
				time.Sleep(time.Second)
			}
			return nil
		})
		return
	}
	heard := make(chan string, 1000)
	hears := func(wanted string) func() error {
		return func() error {
			for {
				select {
				case found := <-heard:
					if found == wanted {
						return nil
					}
				case <-time.After(soon):
					return errors.New("no notification for " + wanted)
				}
			}
		}
	}
	check("publish, get", func() error {
		for at := range nodes {
			if err := publish(connect(nodes[at:at+1], ""), "plain", nodes[at]); err != nil {
				return err
			}
			if err := all(reads(client, "plain", nodes[at]), reads(other, "plain", nodes[at])); err != nil {
				return err
			}
		}
		return nil
	})
	unicode := "配置 ✓ 😀 \n\t&=+%#\"'<>"
	check("unicode", func() error {
		return all(publishes(client, "unicode", unicode), reads(other, "unicode", unicode))
	})
	large := strings.Repeat("0123456789abcdef", 64*1024)
	check("1 MiB", func() error {
		return all(publishes(client, "large", large), reads(other, "large", large))
	})
	check("remove", func() error {
		removes := func() error { return remove(client, "removed") }
		return all(publishes(client, "removed", "x"), reads(client, "removed", "x"), removes,
			reads(client, "removed", ""), removes)
	})
	check("namespaces are apart", func() error {
		inside := connect(nodes, "space-1")
		return all(publishes(inside, "plain", "inside"), reads(inside, "plain", "inside"),
			reads(client, "plain", nodes[len(nodes)-1]))
	})
	check("compare and set", func() error {
		if err := publish(client, "cas", "1"); err != nil {
			return err
		}
		first := fmt.Sprintf("%x", md5.Sum([]byte("1")))
		cas := func(content string) (bool, error) {
			return client.PublishConfig(vo.ConfigParam{DataId: "cas", Group: group, Content: content, CasMd5: first})
		}
		if done, err := cas("2"); err != nil || !done {
			return fmt.Errorf("the correct MD5 was rejected: %v", err)
		}
		if done, _ := cas("3"); done {
			return errors.New("a wrong MD5 was accepted")
		}
		return becomes(client, "cas", "2")
	})
	check("a listener hears of creation, change and removal", func() error {
		err := client.ListenConfig(vo.ConfigParam{DataId: "heard", Group: group,
			OnChange: func(_, _, _, content string) { heard <- content }})
		if err != nil {
			return err
		}
		// This client does not report removals, so check that the next content arrives.
		return all(publishes(other, "heard", "created"), hears("created"),
			publishes(other, "heard", "changed"), hears("changed"),
			func() error { return remove(other, "heard") },
			publishes(other, "heard", "again"), hears("again"))
	})
	check("the same content is silent", func() error {
		if err := publish(other, "heard", "again"); err != nil {
			return err
		}
		select {
		case found := <-heard:
			return errors.New("unexpected notification: " + found)
		case <-time.After(3 * time.Second):
			return nil
		}
	})
	check("500 keys", func() error {
		var told sync.Map
		var count atomic.Int64
		listen := func(number int) error {
			return client.ListenConfig(vo.ConfigParam{DataId: fmt.Sprintf("many-%d", number), Group: group,
				OnChange: func(_, _, _, _ string) {
					if _, again := told.LoadOrStore(number, true); !again {
						count.Add(1)
					}
				}})
		}
		for number := range 500 {
			if err := listen(number); err != nil {
				return err
			}
		}
		// If a key is added while a listen request is in flight, the client does not listen to it for
		// five minutes. Retry in that case.
		for round := range 3 {
			for number := range 500 {
				if _, heard := told.Load(number); heard {
					continue
				}
				if round > 0 {
					err := client.CancelListenConfig(vo.ConfigParam{DataId: fmt.Sprintf("many-%d", number), Group: group})
					if err != nil {
						return err
					}
					if err = listen(number); err != nil {
						return err
					}
				}
				if err := publish(other, fmt.Sprintf("many-%d", number), fmt.Sprint("told ", round)); err != nil {
					return err
				}
			}
			for tries := 0; tries < 250 && count.Load() < 500; tries++ {
				time.Sleep(100 * time.Millisecond)
			}
			if count.Load() == 500 {
				return nil
			}
		}
		return fmt.Errorf("only %d listeners were notified", count.Load())
	})
	if len(nodes) > 1 {
		fmt.Println("KILL")
		_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
		check("publish, get with a node killed", func() error {
			return all(func() error { return eventually(publishes(client, "plain", "after")) },
				reads(client, "plain", "after"))
		})
		check("a listener hears with a node killed", func() error {
			return all(func() error { return eventually(publishes(client, "heard", "after")) }, hears("after"))
		})
	}
}
