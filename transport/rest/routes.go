package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// route is one path of a method, as vault.proto has it.
type route struct {
	method  protoreflect.MethodDescriptor
	name    string // as gRPC calls the method
	verb    string
	path    string
	body    bool // the fields are in the body; else in the query
	gateway *runtime.ServeMux
	conn    grpc.ClientConnInterface
}

// addRoutes serves every path in vault.proto. It panics on a path that is none, so no test of the server passes with one.
func addRoutes(gateway *runtime.ServeMux, conn grpc.ClientConnInterface) {
	services := vaultpb.File_transport_vaultpb_vault_proto.Services()
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			m := services.Get(i).Methods().Get(j)
			first, _ := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule)
			if first == nil {
				continue
			}
			for _, rule := range append([]*annotations.HttpRule{first}, first.GetAdditionalBindings()...) {
				r := route{method: m, name: "/" + string(m.Parent().FullName()) + "/" + string(m.Name()), body: rule.GetBody() == "*", gateway: gateway, conn: conn}
				for verb, path := range map[string]string{"GET": rule.GetGet(), "POST": rule.GetPost(), "PUT": rule.GetPut(), "PATCH": rule.GetPatch(), "DELETE": rule.GetDelete()} {
					if path != "" {
						r.verb, r.path = verb, path
					}
				}
				if err := gateway.HandlePath(r.verb, r.path, r.serve); err != nil {
					panic(err)
				}
			}
		}
	}
}

func (r route) serve(w http.ResponseWriter, req *http.Request, inPath map[string]string) {
	ctx, cancel := context.WithCancel(req.Context())
	defer cancel()
	if err := r.call(ctx, w, req, inPath); err != nil {
		Refuse(w, plain(err))
	}
}

// call has written nothing if it fails.
func (r route) call(ctx context.Context, w http.ResponseWriter, req *http.Request, inPath map[string]string) error {
	ctx, err := runtime.AnnotateContext(ctx, r.gateway, req, r.name, runtime.WithHTTPPathPattern(r.path))
	if err != nil {
		return err
	}
	ctx = runtime.NewServerMetadataContext(ctx, runtime.ServerMetadata{})
	in, out := runtime.MarshalerForRequest(r.gateway, req)
	asked := empty(r.method.Input())
	if err := r.read(asked, in, req, inPath); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if !r.method.IsStreamingServer() {
		reply := empty(r.method.Output())
		if err := r.conn.Invoke(ctx, r.name, asked, reply); err != nil {
			return err
		}
		runtime.ForwardResponseMessage(ctx, r.gateway, out, w, req, reply)
		return nil
	}
	stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, r.name)
	if err != nil {
		return err
	}
	if err := errors.Join(stream.SendMsg(asked), stream.CloseSend()); err != nil {
		return err
	}
	runtime.ForwardResponseStream(ctx, r.gateway, out, w, req, func() (proto.Message, error) {
		reply := empty(r.method.Output())
		return reply, stream.RecvMsg(reply)
	})
	return nil
}

// read fills a message from a request. The path comes last, so nothing overrides it.
func (r route) read(into proto.Message, in runtime.Marshaler, req *http.Request, inPath map[string]string) error {
	if r.body {
		body := in.NewDecoder(req.Body)
		if err := body.Decode(into); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if rest, ok := body.(interface{ Token() (json.Token, error) }); ok {
			if _, err := rest.Token(); !errors.Is(err, io.EOF) {
				return errors.New("unexpected data after request body")
			}
		}
	} else if err := runtime.PopulateQueryParameters(into, req.URL.Query(), utilities.NewDoubleArray(nil)); err != nil {
		return err
	}
	for field, value := range inPath {
		if err := runtime.PopulateFieldFromPath(into, field, value); err != nil {
			return err
		}
	}
	return checkData(into)
}

// checkData refuses a request to sign, MAC or encrypt that lacks the message. A caller who loses the body by mistake, in a retry for
// example, would otherwise keep a signature or a ciphertext of nothing. gRPC has no such check, because clients that were generated
// before these fields became optional send nothing for an empty message.
func checkData(request proto.Message) error {
	var data []byte
	field := "data"
	switch r := request.(type) {
	case *vaultpb.SignRequest:
		data = r.Data
	case *vaultpb.MacRequest:
		data = r.Data
	case *vaultpb.EncryptRequest:
		data, field = r.Plaintext, "plaintext"
	case *vaultpb.BatchRequest:
		for i, item := range r.GetItems() {
			if _, inner := item.Call(); checkData(inner) != nil {
				return fmt.Errorf("item %d: %w", i, checkData(inner))
			}
		}
		return nil
	default:
		return nil
	}
	if data == nil {
		return fmt.Errorf(`the request has no %s; if you mean an empty message, send ""`, field)
	}
	return nil
}

func empty(d protoreflect.MessageDescriptor) proto.Message {
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		panic(err) // vaultpb registers all of its messages
	}
	return t.New().Interface()
}
