package server

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/suggest"
)

const defaultAPIPort, defaultClusterPort, defaultGossipPort = "7443", "7444", "7445"

// networkFlags say where a new node listens.
type networkFlags struct {
	api, cluster, advertise string
	peer                    netip.Addr // a node of the cluster to join; zero if unknown
}

func (n *networkFlags) register(f *pflag.FlagSet) {
	f.StringVar(&n.api, "api", "", "`IP[:PORT]` to listen on for clients (this machine's address and "+defaultAPIPort+" if omitted)")
	f.StringVar(&n.cluster, "cluster", "", "`IP[:PORT]` to listen on for other nodes (the IP of --api and "+defaultClusterPort+" if omitted)")
	f.StringVar(&n.advertise, "advertise", "", "`host` name or IP by which others reach this machine, if it differs")
}

// endpoints completes the flags. If neither names a host, it detects the machine's address.
func (n networkFlags) endpoints() (api, cluster config.Endpoint, err error) {
	apiHost, apiPort := splitAddress(n.api, defaultAPIPort)
	clusterHost, clusterPort := splitAddress(n.cluster, defaultClusterPort)
	public, port := splitAddress(n.advertise, "")
	if port != "" {
		return api, cluster, cli.BadArgument("--advertise takes a host without a port, because it applies to both ports", "")
	}
	host := cmp.Or(apiHost, clusterHost)
	if host == "" {
		local, err := localAddresses()
		if err != nil {
			return api, cluster, fmt.Errorf("listing this machine's addresses: %w; give one with --api", err)
		}
		if host, err = chooseAddress(local, n.peer); err != nil {
			return api, cluster, err
		}
	}
	api.Bind, cluster.Bind = net.JoinHostPort(host, apiPort), net.JoinHostPort(cmp.Or(clusterHost, host), clusterPort)
	if public != "" {
		api.Advertise, cluster.Advertise = net.JoinHostPort(public, apiPort), net.JoinHostPort(public, clusterPort)
	}
	if api.Bind == cluster.Bind {
		err = cli.BadArgument("--api and --cluster are both "+api.Bind, "another port for one of them")
	}
	return api, cluster, err
}

// gossipBeside returns the default gossip endpoint. There is none if the user has chosen the ports, since the next one may be taken, or if
// others reach the node at another address: gossip needs an IP address that carries UDP.
func gossipBeside(cluster config.Endpoint) config.Endpoint {
	host, port := splitAddress(cluster.Bind, "")
	if port != defaultClusterPort || cluster.Advertise != "" || net.ParseIP(host) == nil {
		return config.Endpoint{}
	}
	return config.Endpoint{Bind: net.JoinHostPort(host, defaultGossipPort)}
}

func splitAddress(address, defaultPort string) (host, port string) {
	if host, port, err := net.SplitHostPort(address); err == nil {
		return host, port
	}
	return strings.Trim(address, "[]"), defaultPort
}

// localAddresses returns the addresses of the interfaces that have a link.
func localAddresses() (all []netip.Prefix, _ error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, i := range interfaces {
		addresses, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && i.Flags&net.FlagRunning != 0 {
				all = append(all, p)
			}
		}
	}
	return all, nil
}

// chooseAddress prefers the peer's network, and then IPv4. It does not guess among several: one of them may face the internet.
func chooseAddress(local []netip.Prefix, peer netip.Addr) (string, error) {
	for _, fits := range []func(netip.Prefix) bool{
		func(p netip.Prefix) bool { return p.Contains(peer) },
		func(p netip.Prefix) bool { return p.Addr().IsGlobalUnicast() && p.Addr().Is4() },
		func(p netip.Prefix) bool { return p.Addr().IsGlobalUnicast() },
	} {
		var found []string
		for _, p := range local {
			if fits(p) && !slices.Contains(found, p.Addr().String()) {
				found = append(found, p.Addr().String())
			}
		}
		if len(found) == 1 {
			return found[0], nil
		}
		if len(found) > 1 {
			return "", cli.BadArgument("this machine has several addresses: "+strings.Join(found, ", "),
				"choose one: "+suggest.Command("--api %s", found[0]))
		}
	}
	return "", cli.BadArgument("this machine has no address that others can reach", "for a cluster on one machine: --api 127.0.0.1")
}

// canListen finds a mistyped address or a busy port before the cluster records it.
func canListen(flag string, e config.Endpoint) error {
	l, err := net.Listen("tcp", e.Bind)
	if err != nil {
		return cli.BadArgument("the node could not start: "+err.Error(), flag+" IP:PORT, with an address of this machine and a free port")
	}
	return l.Close()
}
