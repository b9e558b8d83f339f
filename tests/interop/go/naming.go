package main

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/clients/naming_client"
	"github.com/nacos-group/nacos-sdk-go/v2/model"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

const ip = "127.0.0.1"

func connectNaming(servers []string, namespace string) naming_client.INamingClient {
	client, err := clients.NewNamingClient(parameters(servers, namespace))
	if err != nil {
		fmt.Println("FAIL connect:", err)
		os.Exit(1)
	}
	return client
}

func instance(service string, port uint64, version string) vo.RegisterInstanceParam {
	return vo.RegisterInstanceParam{ServiceName: service, GroupName: group, Ip: ip, Port: port, Weight: 1,
		Enable: true, Healthy: true, Ephemeral: true, Metadata: map[string]string{"version": version}}
}

func registers(client naming_client.INamingClient, registered vo.RegisterInstanceParam) func() error {
	return func() error {
		done, err := client.RegisterInstance(registered)
		if err == nil && !done {
			err = fmt.Errorf("registration for %s: false", registered.ServiceName)
		}
		return err
	}
}

func deregisters(client naming_client.INamingClient, service string, port uint64, ephemeral bool) func() error {
	return func() error {
		_, err := client.DeregisterInstance(vo.DeregisterInstanceParam{ServiceName: service, GroupName: group,
			Ip: ip, Port: port, Ephemeral: ephemeral})
		return err
	}
}

// Formats instances as sorted port=version pairs, such as "1=a 2=b".
func describe(instances []model.Instance) string {
	var all []string
	for _, one := range instances {
		all = append(all, fmt.Sprintf("%d=%s", one.Port, one.Metadata["version"]))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// Returns the client's cached list. The first call subscribes, and pushes keep it up to date.
func listed(client naming_client.INamingClient, service, group string) []model.Instance {
	found, _ := client.SelectAllInstances(vo.SelectAllInstancesParam{ServiceName: service, GroupName: group})
	return found
}

func lists(client naming_client.INamingClient, service, group, expected string) func() error {
	return func() error {
		var found string
		for until := time.Now().Add(timeout); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
			if found = describe(listed(client, service, group)); found == expected {
				return nil
			}
		}
		return fmt.Errorf("%s has %q, not %q", service, found, expected)
	}
}

type subscription struct {
	lists chan string
	param *vo.SubscribeParam
}

func subscriber(service string) subscription {
	received := make(chan string, 1000)
	return subscription{received, &vo.SubscribeParam{ServiceName: service, GroupName: group,
		SubscribeCallback: func(found []model.Instance, _ error) { received <- describe(found) }}}
}

func (received subscription) receives(expected string) func() error {
	return func() error {
		var others []string
		for {
			select {
			case found := <-received.lists:
				if found == expected {
					return nil
				}
				others = append(others, found)
			case <-time.After(timeout):
				return fmt.Errorf("no notification for %q; received %q", expected, others)
			}
		}
	}
}

func naming(nodes []string) {
	client, other := connectNaming(nodes, ""), connectNaming(nodes[len(nodes)-1:], "")
	check("register, list, deregister", func() error {
		if err := registers(client, instance("plain", 1, "a"))(); err != nil {
			return err
		}
		for at := range nodes {
			if err := lists(connectNaming(nodes[at:at+1], ""), "plain", group, "1=a")(); err != nil {
				return err
			}
		}
		names, err := other.GetAllServicesInfo(vo.GetAllServiceInfoParam{GroupName: group, PageNo: 1, PageSize: 100})
		if err != nil || !slices.Contains(names.Doms, "plain") {
			return fmt.Errorf("services: %v, %v", names, err)
		}
		return all(deregisters(client, "plain", 1, true), lists(other, "plain", group, ""))
	})
	received := subscriber("watched")
	check("a subscriber is notified of instance changes", func() error {
		third := connectNaming(nodes, "")
		return all(func() error { return client.Subscribe(received.param) },
			registers(other, instance("watched", 1, "a")), received.receives("1=a"),
			registers(third, instance("watched", 2, "a")), received.receives("1=a 2=a"),
			registers(other, instance("watched", 1, "b")), received.receives("1=b 2=a"),
			deregisters(other, "watched", 1, true), received.receives("2=a"),
			deregisters(third, "watched", 2, true), received.receives(""))
	})
	check("unsubscribe", func() error {
		err := all(func() error { return client.Unsubscribe(received.param) },
			registers(other, instance("watched", 3, "a")), lists(other, "watched", group, "3=a"))
		if err != nil {
			return err
		}
		select {
		case found := <-received.lists:
			return fmt.Errorf("unexpected notification: %q", found)
		case <-time.After(2 * time.Second):
			return nil
		}
	})
	check("batch registration", func() error {
		registersAll := func(ports ...uint64) func() error {
			batch := vo.BatchRegisterInstanceParam{ServiceName: "batch", GroupName: group}
			for _, port := range ports {
				batch.Instances = append(batch.Instances, instance("batch", port, "a"))
			}
			return func() error {
				_, err := client.BatchRegisterInstance(batch)
				return err
			}
		}
		return all(registersAll(1, 2, 3), lists(other, "batch", group, "1=a 2=a 3=a"),
			registersAll(1, 3), lists(other, "batch", group, "1=a 3=a"))
	})
	check("weights", func() error {
		heavy, none := instance("weights", 1, "a"), instance("weights", 1, "b")
		heavy.Weight, none.Weight = 2.5, 0
		if err := all(registers(client, heavy), lists(other, "weights", group, "1=a")); err != nil {
			return err
		}
		if found := listed(other, "weights", group)[0].Weight; found != 2.5 {
			return fmt.Errorf("the weight is %v", found)
		}
		if err := all(registers(client, none), lists(other, "weights", group, "1=b")); err != nil {
			return err
		}
		chosen, err := other.SelectInstances(vo.SelectInstancesParam{ServiceName: "weights", GroupName: group,
			HealthyOnly: true})
		if len(chosen) > 0 {
			err = fmt.Errorf("selected an instance with weight 0: %v", chosen)
		}
		return err
	})
	check("disabled instances", func() error {
		disabled := instance("disabled", 1, "a")
		disabled.Enable = false
		return all(registers(client, disabled), registers(client, instance("enabled", 1, "a")),
			lists(other, "enabled", group, "1=a"), lists(other, "disabled", group, ""),
			registers(client, instance("disabled", 1, "b")), lists(other, "disabled", group, "1=b"))
	})
	check("groups and namespaces are isolated", func() error {
		namespaced, another := connectNaming(nodes, "space-1"), instance("apart", 3, "a")
		another.GroupName = "another"
		return all(registers(namespaced, instance("apart", 1, "a")), registers(client, instance("apart", 2, "a")),
			registers(client, another), lists(namespaced, "apart", group, "1=a"),
			lists(other, "apart", group, "2=a"), lists(other, "apart", "another", "3=a"))
	})
	check("a persistent instance survives its client", func() error {
		shortLived, persistent := connectNaming(nodes, ""), instance("persistent", 1, "a")
		persistent.Ephemeral = false
		if err := all(registers(shortLived, persistent), lists(other, "persistent", group, "1=a")); err != nil {
			return err
		}
		shortLived.CloseClient()
		time.Sleep(time.Second)
		return all(lists(connectNaming(nodes, ""), "persistent", group, "1=a"),
			deregisters(other, "persistent", 1, false), lists(client, "persistent", group, ""))
	})
	check("closing a client removes its instance", func() error {
		shortLived := connectNaming(nodes, "")
		if err := all(registers(shortLived, instance("brief", 1, "a")), lists(other, "brief", group, "1=a")); err != nil {
			return err
		}
		shortLived.CloseClient()
		return lists(other, "brief", group, "")()
	})
	var expectedInstances []string
	var subscribers []subscription
	check("20 subscribers", func() error {
		var many []naming_client.INamingClient
		for range 20 {
			one, received := connectNaming(nodes, ""), subscriber("lasting")
			if err := one.Subscribe(received.param); err != nil {
				return err
			}
			many, subscribers = append(many, one), append(subscribers, received)
		}
		for at, one := range many {
			expectedInstances = append(expectedInstances, fmt.Sprintf("%d=a", 100+at))
			if err := registers(one, instance("lasting", uint64(100+at), "a"))(); err != nil {
				return err
			}
		}
		return allReceive(subscribers, strings.Join(expectedInstances, " "))
	})
	if len(nodes) > 1 {
		fmt.Println("KILL")
		_, _ = bufio.NewReader(os.Stdin).ReadString('\n')
		check("register with a node killed", func() error {
			return all(func() error { return eventually(registers(client, instance("after", 1, "a"))) },
				lists(other, "after", group, "1=a"))
		})
		check("subscribers are notified with a node killed", func() error {
			if err := eventually(registers(client, instance("lasting", 200, "b"))); err != nil {
				return err
			}
			return allReceive(subscribers, strings.Join(expectedInstances, " ")+" 200=b")
		})
		check("no instance is missed with a node killed", func() error {
			for _, one := range subscribers {
				for len(one.lists) > 0 {
					if found := <-one.lists; !strings.HasPrefix(found, strings.Join(expectedInstances, " ")) {
						return fmt.Errorf("unexpected notification: %q", found)
					}
				}
			}
			return nil
		})
	}
}

func allReceive(subscribers []subscription, expected string) error {
	for _, one := range subscribers {
		if err := one.receives(expected)(); err != nil {
			return err
		}
	}
	return nil
}
