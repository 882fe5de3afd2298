package pipeline

import (
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
)

// reflectionMethods are the method table's entries for gRPC server reflection. Many tools still ask for v1alpha. The cost is Heavy because
// one answer can hold the whole schema.
var reflectionMethods = map[string]Method{
	grpc_reflection_v1.ServerReflection_ServerReflectionInfo_FullMethodName:      {Cost: Heavy, identify: true},
	grpc_reflection_v1alpha.ServerReflection_ServerReflectionInfo_FullMethodName: {Cost: Heavy, identify: true},
}
