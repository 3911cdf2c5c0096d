package exposure

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// socketID, diagRequest and diagAnswer are inet_diag_sockid, inet_diag_req_v2 and inet_diag_msg of sock_diag(7).
type socketID struct {
	LocalPort, RemotePort [2]byte // big-endian
	Local, Remote         [16]byte
	Interface             uint32
	Cookie                uint64
}

type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	ID               socketID
}

type diagAnswer struct {
	_, State   uint8
	_          [2]byte
	_          socketID
	_          [3]uint32
	UID, Inode uint32
}

const (
	// loopbackInterface is the index of that interface in each network namespace. A look-up with it also finds the
	// sockets that are bound to no interface.
	loopbackInterface = 1
	// anyCookie is INET_DIAG_NOCOOKIE.
	anyCookie = math.MaxUint64
)

// openStates are those of a client that has connected, and may have shut down its sending side since. The BPF constants
// have the values of the kernel's states.
var openStates = []uint8{unix.BPF_TCP_ESTABLISHED, unix.BPF_TCP_FIN_WAIT1, unix.BPF_TCP_FIN_WAIT2}

var errNoSocket = errors.New("the kernel reports no such socket")

// ownerOf returns the account that owns the TCP socket with a local and a remote address.
func ownerOf(local, remote netip.AddrPort) (uid int, _ error) {
	socket, err := lookUp(local, remote)
	switch {
	case errors.Is(err, unix.ENOENT):
		return 0, errNoSocket
	case err != nil:
		return 0, fmt.Errorf("ask the kernel through netlink: %w", err)
	case socket.Inode == 0: // no process has the socket any more, and the kernel may report root for it
		return 0, ErrLeft
	case !slices.Contains(openStates, socket.State): // the socket is gone, and another one has its port
		return 0, errNoSocket
	case int(socket.UID) == unmappedUID():
		return 0, errors.New("it may be outside of the server's user namespace")
	}
	return int(socket.UID), nil
}

// exists reports whether the kernel has a TCP connection with a local and a remote address.
func exists(local, remote netip.AddrPort) bool {
	socket, err := lookUp(local, remote)
	return err == nil && socket.State != unix.BPF_TCP_LISTEN
}

// lookUp asks the kernel for one socket, which takes the same time however many there are. If no connection has the
// addresses, the kernel returns a listener at the local one, or ENOENT.
func lookUp(local, remote netip.AddrPort) (socket diagAnswer, _ error) {
	r := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: math.MaxUint32}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if local.Addr().Is4() {
		r.Family = unix.AF_INET
	}
	r.ID = socketID{Interface: loopbackInterface, Cookie: anyCookie}
	binary.BigEndian.PutUint16(r.ID.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(r.ID.RemotePort[:], remote.Port())
	copy(r.ID.Local[:], local.Addr().AsSlice())
	copy(r.ID.Remote[:], remote.Addr().AsSlice())
	request, err := binary.Append(nil, binary.NativeEndian, r)
	if err != nil {
		return socket, err
	}
	answer, err := askKernel(request)
	if err != nil {
		return socket, err
	}
	_, err = binary.Decode(answer, binary.NativeEndian, &socket)
	return socket, err
}

// askKernel sends a request of sock_diag, and returns the answer without its header.
func askKernel(request []byte) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, err
	}
	answer := make([]byte, 1<<10)
	n, _, err := unix.Recvfrom(fd, answer, unix.MSG_DONTWAIT) // the kernel has answered within Sendto
	if err != nil {
		return nil, err
	}
	kind, content := binary.NativeEndian.Uint16(answer[4:]), answer[unix.NLMSG_HDRLEN:]
	if kind == unix.NLMSG_ERROR {
		return nil, unix.Errno(-int32(binary.NativeEndian.Uint32(content)))
	}
	return content[:max(0, n-unix.NLMSG_HDRLEN)], nil
}

// unmappedUID returns the id that the kernel reports for all accounts that the user namespace of this process lacks, or
// -1 if it lacks none. A process that runs with this id could not tell those accounts from its own.
var unmappedUID = sync.OnceValue(func() int {
	const defaultOverflow = 65534
	const allIDs = "4294967295"                    // the length of a range
	ranges, _ := os.ReadFile("/proc/self/uid_map") // without it, the namespace counts as incomplete
	if slices.Contains(strings.Fields(string(ranges)), allIDs) {
		return -1
	}
	text, _ := os.ReadFile("/proc/sys/kernel/overflowuid") // Atoi fails then
	if uid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
		return uid
	}
	return defaultOverflow
})
