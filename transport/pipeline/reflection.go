package pipeline

import (
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
)

// reflectionMethods holds the method table's entries for gRPC server reflection. The old version v1alpha is included because many tools
// still ask for it. The cost is Heavy because one reply can hold the whole schema.
var reflectionMethods = map[string]Method{
	grpc_reflection_v1.ServerReflection_ServerReflectionInfo_FullMethodName:      {Cost: Heavy, identify: true},
	grpc_reflection_v1alpha.ServerReflection_ServerReflectionInfo_FullMethodName: {Cost: Heavy, identify: true},
}
