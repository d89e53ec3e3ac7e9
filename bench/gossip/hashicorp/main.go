// Members of a serf or memberlist cluster, with the libraries' LAN defaults and encryption.
// Usage: hashicorp serf|memberlist FIRST COUNT TOTAL. ../cluster.ts describes the lines of input and output.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

type member struct {
	join func([]string) (int, error)
	size func() int
	send func(string)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func address(index int) string { return fmt.Sprintf("127.1.%d.%d", index/250, index%250+1) }

func listConfig(index int) *memberlist.Config {
	config := memberlist.DefaultLANConfig()
	config.Name = strconv.Itoa(index)
	config.BindAddr = address(index)
	config.SecretKey = make([]byte, 32)
	config.LogOutput = io.Discard
	return config
}

func openSerf(index, _ int) member {
	events := make(chan serf.Event, 4096)
	config := serf.DefaultConfig()
	config.MemberlistConfig = listConfig(index)
	config.NodeName = config.MemberlistConfig.Name
	config.LogOutput = io.Discard
	config.EventCh = events
	node := must(serf.Create(config))
	go func() {
		for event := range events {
			switch event.EventType() {
			case serf.EventUser:
				fmt.Println(index, "received", event.(serf.UserEvent).Name)
			case serf.EventMemberFailed:
				for _, failed := range event.(serf.MemberEvent).Members {
					fmt.Println(index, "dead", failed.Name)
				}
			}
		}
	}()
	return member{
		join: func(seeds []string) (int, error) { return node.Join(seeds, true) },
		size: node.Memberlist().NumMembers,
		send: func(key string) { must(0, node.UserEvent(key, nil, false)) },
	}
}

type broadcast string

func (broadcast) Invalidates(memberlist.Broadcast) bool { return false }
func (broadcast) Finished()                             {}
func (b broadcast) Message() []byte                     { return []byte(b) }

// memberlist leaves it to the application to pass a message on.
type relay struct {
	memberlist.TransmitLimitedQueue
	index int
	seen  sync.Map
}

func (r *relay) NotifyMsg(message []byte) {
	if _, known := r.seen.LoadOrStore(string(message), true); !known {
		fmt.Println(r.index, "received", string(message))
		r.QueueBroadcast(broadcast(message))
	}
}
func (r *relay) NotifyLeave(node *memberlist.Node) { fmt.Println(r.index, "dead", node.Name) }
func (*relay) NotifyJoin(*memberlist.Node)         {}
func (*relay) NotifyUpdate(*memberlist.Node)       {}
func (*relay) NodeMeta(int) []byte                 { return nil }
func (*relay) LocalState(bool) []byte              { return nil }
func (*relay) MergeRemoteState([]byte, bool)       {}

func openMemberlist(index, total int) member {
	config := listConfig(index)
	delegate := &relay{index: index}
	delegate.NumNodes = func() int { return total }
	delegate.RetransmitMult = config.RetransmitMult
	config.Delegate, config.Events = delegate, delegate
	list := must(memberlist.Create(config))
	return member{list.Join, list.NumMembers, func(key string) { delegate.NotifyMsg([]byte(key)) }}
}

func main() {
	open := map[string]func(int, int) member{"serf": openSerf, "memberlist": openMemberlist}[os.Args[1]]
	number := func(position int) int { return must(strconv.Atoi(os.Args[position])) }
	first, count, total := number(2), number(3), number(4)
	members := map[int]member{}
	for index := first; index < first+count; index++ {
		members[index] = open(index, total)
		fmt.Println(index, "open")
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var index int
		var command, key string
		fmt.Sscan(input.Text(), &index, &command, &key)
		own := members[index]
		if command == "send" {
			own.send(key)
			continue
		}
		go func() {
			// Joining again is faster than waiting for the periodic exchange of state.
			for ; own.size() < total; time.Sleep(2 * time.Second) {
				own.join([]string{address(0)})
			}
			fmt.Println(index, "joined")
		}()
	}
}
