// Command sessions holds sessions of go-zookeeper.
// e2e/tests/kubernetes/clients/sessions.rs describes the arguments and the output.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

var states = map[zk.State]string{zk.StateHasSession: "CONNECTED", zk.StateDisconnected: "SUSPENDED"}

func main() {
	for _, argument := range os.Args[2:] {
		fields := strings.Split(argument, "=")
		go hold(fields[0], milliseconds(fields[1]), fields[2], milliseconds(os.Args[1]))
	}
	// An empty select would count as a deadlock if no client could start.
	time.Sleep(24 * time.Hour)
}

func milliseconds(text string) time.Duration {
	number, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return time.Duration(number) * time.Millisecond
}

func hold(name string, timeout time.Duration, connectString string, interval time.Duration) {
	// The library has no chroot.
	servers, _, _ := strings.Cut(connectString, "/")
	chroot := connectString[len(servers):]
	report := func(state string) { fmt.Println("session", name, time.Now().UnixMilli(), state) }
	client, _, err := zk.Connect(strings.Split(servers, ","), timeout, zk.WithEventCallback(func(event zk.Event) {
		if state, isKnown := states[event.State]; isKnown && event.Type == zk.EventSession {
			report(state)
		}
	}))
	if err != nil {
		log.Print(err)
		return
	}
	// The library replaces an expired session by itself.
	for {
		path, err := client.Create(chroot+"/session-", nil, zk.FlagEphemeralSequential, zk.WorldACL(zk.PermAll))
		if err != nil {
			continue
		}
		for !errors.Is(err, zk.ErrNoNode) {
			if err = write(client, path, interval, report); err == nil {
				report("WROTE")
			} else {
				report("FAILED")
			}
		}
		report("LOST")
	}
}

// write sets a watch, writes after the interval, and waits for the watch event.
func write(client *zk.Conn, path string, interval time.Duration, report func(string)) error {
	_, _, events, err := client.GetW(path)
	if err != nil {
		return err
	}
	time.Sleep(interval)
	for {
		if _, err := client.Set(path, nil, -1); err == nil {
			return (<-events).Err
		} else if errors.Is(err, zk.ErrNoNode) {
			return err
		}
		report("FAILED")
	}
}
