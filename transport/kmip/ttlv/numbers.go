package ttlv

import "fmt"

// Tag says what an item means. It has 24 bits.
type Tag uint32

// String is the tag as the specification lists it.
func (t Tag) String() string { return fmt.Sprintf("%06X", uint32(t)) }

// Tags of KMIP 1.4 §9.1.3.1.
const (
	TagAttribute                Tag = 0x420008
	TagAttributeIndex           Tag = 0x420009
	TagAttributeName            Tag = 0x42000A
	TagAttributeValue           Tag = 0x42000B
	TagAuthentication           Tag = 0x42000C
	TagBatchCount               Tag = 0x42000D
	TagBatchErrorContinuation   Tag = 0x42000E
	TagBatchItem                Tag = 0x42000F
	TagBatchOrder               Tag = 0x420010
	TagBlockCipherMode          Tag = 0x420011
	TagCompromiseOccurrenceDate Tag = 0x420021
	TagCredential               Tag = 0x420023
	TagCredentialType           Tag = 0x420024
	TagCredentialValue          Tag = 0x420025
	TagCriticalityIndicator     Tag = 0x420026
	TagCryptographicAlgorithm   Tag = 0x420028
	TagCryptographicLength      Tag = 0x42002A
	TagCryptographicParameters  Tag = 0x42002B
	TagDigestValue              Tag = 0x420035
	TagHashingAlgorithm         Tag = 0x420038
	TagIV                       Tag = 0x42003D
	TagKey                      Tag = 0x42003F
	TagKeyBlock                 Tag = 0x420040
	TagKeyCompressionType       Tag = 0x420041
	TagKeyFormatType            Tag = 0x420042
	TagKeyMaterial              Tag = 0x420043
	TagKeyValue                 Tag = 0x420045
	TagKeyWrappingData          Tag = 0x420046
	TagKeyWrappingSpecification Tag = 0x420047
	TagLinkType                 Tag = 0x42004B
	TagLinkedObjectIdentifier   Tag = 0x42004C
	TagMaximumItems             Tag = 0x42004F
	TagMaximumResponseSize      Tag = 0x420050
	TagMessageExtension         Tag = 0x420051
	TagName                     Tag = 0x420053
	TagNameType                 Tag = 0x420054
	TagNameValue                Tag = 0x420055
	TagObjectType               Tag = 0x420057
	TagOffset                   Tag = 0x420058
	TagOperation                Tag = 0x42005C
	TagPaddingMethod            Tag = 0x42005F
	TagProtocolVersion          Tag = 0x420069
	TagProtocolVersionMajor     Tag = 0x42006A
	TagProtocolVersionMinor     Tag = 0x42006B
	TagQueryFunction            Tag = 0x420074
	TagRequestHeader            Tag = 0x420077
	TagRequestMessage           Tag = 0x420078
	TagRequestPayload           Tag = 0x420079
	TagResponseHeader           Tag = 0x42007A
	TagResponseMessage          Tag = 0x42007B
	TagResponsePayload          Tag = 0x42007C
	TagResultMessage            Tag = 0x42007D
	TagResultReason             Tag = 0x42007E
	TagResultStatus             Tag = 0x42007F
	TagRevocationMessage        Tag = 0x420080
	TagRevocationReason         Tag = 0x420081
	TagRevocationReasonCode     Tag = 0x420082
	TagSecretData               Tag = 0x420085
	TagSecretDataType           Tag = 0x420086
	TagStorageStatusMask        Tag = 0x42008E
	TagSymmetricKey             Tag = 0x42008F
	TagTemplateAttribute        Tag = 0x420091
	TagTimeStamp                Tag = 0x420092
	TagUniqueBatchItemID        Tag = 0x420093
	TagUniqueIdentifier         Tag = 0x420094
	TagUsername                 Tag = 0x420099
	TagVendorIdentification     Tag = 0x42009D
	TagPassword                 Tag = 0x4200A1
	TagObjectGroupMember        Tag = 0x4200AC
	TagData                     Tag = 0x4200C2
	TagRandomIV                 Tag = 0x4200C5
	TagIVLength                 Tag = 0x4200CD
	TagTagLength                Tag = 0x4200CE
	TagOffsetItems              Tag = 0x4200D4
	TagLocatedItems             Tag = 0x4200D5
	TagCorrelationValue         Tag = 0x4200D6
	TagInitIndicator            Tag = 0x4200D7
	TagFinalIndicator           Tag = 0x4200D8
	TagAssociatedData           Tag = 0x4200FE
	TagAuthenticationTag        Tag = 0x4200FF
)

// Operation is what a batch item asks for.
type Operation uint32

// The operations that Conclave has.
const (
	OpCreate           Operation = 0x01
	OpRegister         Operation = 0x03
	OpReKey            Operation = 0x04
	OpLocate           Operation = 0x08
	OpGet              Operation = 0x0A
	OpGetAttributes    Operation = 0x0B
	OpGetAttributeList Operation = 0x0C
	OpAddAttribute     Operation = 0x0D
	OpModifyAttribute  Operation = 0x0E
	OpDeleteAttribute  Operation = 0x0F
	OpActivate         Operation = 0x12
	OpRevoke           Operation = 0x13
	OpDestroy          Operation = 0x14
	OpQuery            Operation = 0x18
	OpDiscoverVersions Operation = 0x1E
	OpEncrypt          Operation = 0x1F
	OpDecrypt          Operation = 0x20
)

// Reason says why an operation failed. All of these exist in KMIP 1.0, whose clients refuse to decode later ones.
type Reason uint32

// Result reasons.
const (
	ItemNotFound                Reason = 0x01
	ResponseTooLarge            Reason = 0x02
	AuthenticationNotSuccessful Reason = 0x03
	InvalidMessage              Reason = 0x04
	OperationNotSupported       Reason = 0x05
	MissingData                 Reason = 0x06
	InvalidField                Reason = 0x07
	FeatureNotSupported         Reason = 0x08
	CryptographicFailure        Reason = 0x0A
	IllegalOperation            Reason = 0x0B
	PermissionDenied            Reason = 0x0C
	KeyFormatTypeNotSupported   Reason = 0x10
	GeneralFailure              Reason = 0x100
)

// Values of other enumerations.
const (
	StatusSuccess, StatusFailed uint32 = 0, 1 // Result Status

	ObjectSymmetricKey, ObjectSecretData uint32 = 2, 7 // Object Type

	FormatRaw, FormatOpaque, FormatTransparentSymmetricKey uint32 = 1, 2, 7 // Key Format Type

	AlgorithmAES, AlgorithmHMACSHA1, AlgorithmHMACSHA512 uint32 = 3, 7, 0xB // Cryptographic Algorithm

	UsageEncrypt, UsageDecrypt uint32 = 4, 8 // Cryptographic Usage Mask

	ModeCBC, ModeGCM uint32 = 1, 9 // Block Cipher Mode

	PaddingPKCS5 uint32 = 3 // Padding Method

	NameText, NameURI uint32 = 1, 2 // Name Type

	BatchContinue, BatchStop, BatchUndo uint32 = 1, 2, 3 // Batch Error Continuation Option
)

// Version makes a Protocol Version.
func Version(major, minor uint32) Item {
	return Structure(TagProtocolVersion, Integer(TagProtocolVersionMajor, major), Integer(TagProtocolVersionMinor, minor))
}

// Attribute makes an Attribute at index 0. The tag of value does not matter.
func Attribute(name string, value Item) Item { return AttributeAt(name, 0, value) }

// AttributeAt makes an Attribute with an index.
func AttributeAt(name string, index uint32, value Item) Item {
	var at Item
	if index != 0 {
		at = Integer(TagAttributeIndex, index)
	}
	value.Tag = TagAttributeValue
	return Structure(TagAttribute, Text(TagAttributeName, name), at, value)
}

// Name makes the value of the attribute Name.
func Name(text string, nameType uint32) Item {
	return Structure(TagAttributeValue, Text(TagNameValue, text), Enumeration(TagNameType, nameType))
}
