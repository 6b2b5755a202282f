// Command csi-plugin is a CSI node plugin whose volumes are the directories of one folder.
//
// It registers itself with the kubelet, on the same socket. The kubelet sends the socket's path as the
// :authority of that request, which Rust's HTTP/2 library refuses. So this program is written in Go.
package main

import (
	"context"
	"errors"
	"flag"
	"io/fs"
	"log"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

var (
	driver  = flag.String("driver", "", "the name of the CSIDriver")
	node    = flag.String("node", "", "the name of this node")
	socket  = flag.String("socket", "", "a path in the kubelet's folder plugins_registry")
	volumes = flag.String("volumes", "", "the folder with one directory for each volume")
)

func main() {
	flag.Parse()
	// A power loss leaves the socket behind.
	if err := remove(*socket); err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("unix", *socket)
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	registration.RegisterRegistrationServer(server, registrar{})
	csi.RegisterNodeServer(server, plugin{})
	log.Fatal(server.Serve(listener))
}

type registrar struct {
	registration.UnimplementedRegistrationServer
}

func (registrar) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: *driver, Endpoint: *socket, SupportedVersions: []string{"1.0.0"}}, nil
}

func (registrar) NotifyRegistrationStatus(_ context.Context, status *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	log.Print("registration: ", status)
	return &registration.RegistrationStatusResponse{}, nil
}

type plugin struct {
	csi.UnimplementedNodeServer
}

func (plugin) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: *node}, nil
}

func (plugin) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	return &csi.NodeGetCapabilitiesResponse{}, nil
}

// The container runtime makes the mount read-only if the pod asks for that.
func (plugin) NodePublishVolume(_ context.Context, request *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	// A restarted kubelet repeats the request.
	if err := unmount(request.TargetPath); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(request.TargetPath, 0o750); err != nil {
		return nil, err
	}
	source := filepath.Join(*volumes, request.VolumeId)
	return &csi.NodePublishVolumeResponse{}, syscall.Mount(source, request.TargetPath, "", syscall.MS_BIND, "")
}

func (plugin) NodeUnpublishVolume(_ context.Context, request *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if err := unmount(request.TargetPath); err != nil {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, remove(request.TargetPath)
}

// unmount succeeds if nothing is mounted at the path.
func unmount(path string) error {
	err := syscall.Unmount(path, 0)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// remove succeeds if the path does not exist.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
