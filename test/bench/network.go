package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"nekoq/services/testkit/process"
)

const (
	nearRoundTrip = 2 * time.Millisecond
	farRoundTrip  = 40 * time.Millisecond

	maxHosts = 5
	noHost   = maxHosts
	mtu      = 65000 // about that of loopback, which keeps the number of packets low

	hostSubnet = "10.44.0.0/24"
	clientIP   = "10.44.1.1"

	threadNamespace = "/proc/thread-self/ns/net"
)

func hostIP(i int) string { return fmt.Sprintf("10.44.0.%d", i+1) }

// network is a set of hosts, each a network namespace. They reach each other through TUN devices and the
// delay line, and this process reaches them without delay through veth pairs. The namespaces have no
// names, so the kernel removes them with their last process.
type network struct {
	hosts               process.Hosts
	namespaces, devices []*os.File
	probes              []net.PacketConn // for measureRoundTrip

	delayLine *exec.Cmd
	control   io.WriteCloser
}

// newNetwork creates maxHosts hosts, which last as long as this process.
func newNetwork() (*network, error) {
	if addrs, err := net.InterfaceAddrs(); err != nil || len(addrs) > 0 {
		return nil, errors.Join(fmt.Errorf("this network namespace is in use: do not set %s", zonesEnv), err)
	}
	err := runIP("link set lo up", "address add "+clientIP+" dev lo")
	if err != nil {
		return nil, err
	}

	var n network
	for i := range maxHosts {
		ip, link := hostIP(i), fmt.Sprintf("host%d", i+1)
		if err := inNewNamespace(func(parent string) error { return n.addHost(ip, link, parent) }); err != nil {
			return nil, err
		}
		if err := runIP("link set "+link+" up", "route add "+ip+" dev "+link+" src "+clientIP); err != nil {
			return nil, err
		}
	}

	n.delayLine, n.control, err = startDelayLine(n.devices)
	return &n, err
}

// addHost turns the namespace of this thread into a host. link names its veth peer in the namespace parent.
func (n *network) addHost(ip, link, parent string) error {
	namespace, err := os.Open(threadNamespace)
	if err != nil {
		return err
	}
	device, err := openTUN("nodes")
	if err != nil {
		return err
	}

	err = runIP(
		"link set lo up",
		"address add "+ip+" dev nodes",
		fmt.Sprintf("link set nodes mtu %d txqueuelen 10000 up", mtu),
		"route add "+hostSubnet+" dev nodes congctl cubic", // Linux's default; BBR would remember the round trip of the previous run
		fmt.Sprintf("link add clients mtu %d type veth peer name %s mtu %[1]d netns %[3]s", mtu, link, parent),
		"link set clients up",
		"route add "+clientIP+" dev clients",
	)
	if err != nil {
		return err
	}
	probe, err := net.ListenPacket("udp", ip+":0")
	if err != nil {
		return err
	}

	n.hosts = append(n.hosts, process.Host{IP: ip, Namespace: descriptorPath(namespace)})
	n.namespaces, n.devices, n.probes = append(n.namespaces, namespace), append(n.devices, device), append(n.probes, probe)
	return nil
}

// setFar puts one host, or noHost, at farRoundTrip from the others.
func (n *network) setFar(host int) error {
	_, err := n.control.Write([]byte{byte(host)})
	return err
}

// measureRoundTrip returns the median round trip between the first host and another.
func (n *network) measureRoundTrip(ctx context.Context, host int) (time.Duration, error) {
	buffer := make([]byte, len(messageBody))
	send := func(from, to net.PacketConn) error {
		_, err := from.WriteTo(messageBody, to.LocalAddr())
		if err = errors.Join(err, to.SetReadDeadline(time.Now().Add(10*time.Second))); err == nil {
			_, _, err = to.ReadFrom(buffer)
		}
		return err
	}

	r, err := runLoad(ctx, 1, probeTime, func(context.Context, int, int) error {
		return errors.Join(send(n.probes[0], n.probes[host]), send(n.probes[host], n.probes[0]))
	}, nil)
	return r.p50, err
}

// stop ends the delay line, and returns the CPU time that it has used.
func (n *network) stop() time.Duration {
	_ = n.control.Close()
	_ = n.delayLine.Wait() // it prints its own errors
	return n.delayLine.ProcessState.UserTime() + n.delayLine.ProcessState.SystemTime()
}

// inNewNamespace calls f on a thread in a new network namespace, with the path of the previous one.
func inNewNamespace(f func(parent string) error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	parent, err := os.Open(threadNamespace)
	if err != nil {
		return err
	}
	defer parent.Close()

	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	return errors.Join(f(descriptorPath(parent)), unix.Setns(int(parent.Fd()), unix.CLONE_NEWNET))
}

// descriptorPath returns a path with which other processes can open f.
func descriptorPath(f *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()) }

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)

	// os.OpenFile would add the device to Go's poller, which would then wake for every packet.
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	return os.NewFile(uintptr(fd), name), os.NewSyscallError("TUNSETIFF", unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
}

// runIP runs commands of iproute2 in the network namespace of this thread.
func runIP(commands ...string) error {
	cmd := exec.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, out)
	}
	return nil
}
