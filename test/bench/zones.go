package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

// zonesEnv is set in the child process that runs the part "zones" in a private network namespace.
const zonesEnv = "BENCH_IN_ZONES" // the nodes inherit it, and reject unknown NEKOQ_ variables

func (s *settings) zoneRows() (rows []clientRow) {
	for _, nodes := range []int{3, 5} {
		writes := func(work string, connect connector, peer clientPeer) []clientRow {
			return []clientRow{
				{work + " at the leader", 1, nodes, connect.at(0), peer},
				{work + " at a follower", 1, nodes, connect.at(1), peer},
				{work, 64, nodes, connect, peer},
			}
		}

		rows = append(rows, writes("etcd put", s.etcdWorkload(etcdPut), etcdPeer)...)
		rows = append(rows, clientRow{"etcd get", 64, nodes, s.etcdWorkload(etcdGet()), etcdPeer})
		rows = append(rows, writes("nats.go publish", s.natsPublishWorkload, jetStreamPeer)...)
		rows = append(rows, clientRow{"nats.go consume", batchClients, nodes, s.natsConsumeWorkload, jetStreamPeer})
		rows = append(rows, writes("amqp publish", s.amqpPublishWorkload, amqpPeer)...)
	}
	return rows
}

// at returns a connector whose clients use only one node.
func (connect connector) at(node int) connector {
	return func(ctx context.Context, row clientRow, d *deployment) (*workload, error) {
		narrowed := *d
		narrowed.addrs = d.addrs[node : node+1]
		return connect(ctx, row, &narrowed)
	}
}

// measureZones measures clusters whose nodes are in different zones. It reruns this program in a new
// network namespace, so that the machine's own network stays untouched.
func (s *settings) measureZones(ctx context.Context) error {
	rows := s.filterRows(s.zoneRows())
	if len(rows) == 0 {
		fmt.Println("\nNo row of the part zones passes -match and -only.")
		return nil
	}
	if s.inZones {
		return s.measureZoneRows(ctx, rows)
	}

	for _, row := range rows { // the child cannot download modules
		if err := s.findPeer(ctx, row.peer); err != nil {
			return err
		}
	}
	args := slices.Concat(os.Args[1:], []string{"-nekoq", s.nekoq, "-etcd", s.etcd, "-nats", s.nats})
	if s.profile != "" {
		args = append(args, "-profile", s.profile+".zones")
	}

	cmd := exec.CommandContext(ctx, ownProgram, args...)
	cmd.Env = append(os.Environ(), zonesEnv+"=1", "TMPDIR="+s.dir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 5*time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run in a new network namespace: %w", err)
	}
	return nil
}

func (s *settings) measureZoneRows(ctx context.Context, rows []clientRow) error {
	zones, err := newNetwork()
	if err != nil {
		return err
	}
	began := time.Now()
	defer func() {
		fmt.Printf("- The delay line took %.0f %% of a core on average, which no row counts.\n", 100*zones.stop().Seconds()/time.Since(began).Seconds())
	}()

	fmt.Printf("\n## Zones, 256 B values\n\n")
	if err := s.printLatencyFloor(ctx, zones); err != nil {
		return err
	}

	shapes := []shape{{name: "near", network: zones}, {name: "far", network: zones, farFollower: true}}
	printShapeHeader(shapes)
	err = s.measureRows(ctx, rows, shapes, printShapes)
	fmt.Println("\n- Near and far alternate on the same clusters. The first node leads. The last is the far follower, and has no clients in either shape.\n" +
		"- Clients have no delay. Unless a row names their node, AMQP clients use the leader and others are spread over the nodes.")
	return err
}

// printLatencyFloor prints the times of which the latency of a lone write consists.
func (s *settings) printLatencyFloor(ctx context.Context, zones *network) error {
	const nearHost, farHost = 1, 2
	if err := zones.setFar(farHost); err != nil {
		return err
	}
	near, err := zones.measureRoundTrip(ctx, nearHost)
	if err != nil {
		return err
	}
	far, err := zones.measureRoundTrip(ctx, farHost)
	if err != nil {
		return err
	}
	sync, err := measureSync(ctx, s.dir)
	if err != nil {
		return err
	}

	fmt.Printf("A round trip takes %s between nodes and %s to the far follower, and an fdatasync %s. "+
		"A lone write needs at least a round trip and a sync at the leader, %s, and a second round trip at a follower, %s.\n\n",
		formatLatency(near), formatLatency(far), formatLatency(sync), formatLatency(near+sync), formatLatency(2*near+sync))
	return zones.setFar(noHost)
}
