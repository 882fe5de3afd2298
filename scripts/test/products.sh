# The foreign products that are tested against a real cluster: rows of the table that table.sh describes.
# scripts/parts_test.go checks that each test in interop has one row.

# What several rows share.
p11_kit='p11-kit-modules:/usr/lib/*/pkcs11/p11-kit-client.so opensc:pkcs11-tool libengine-pkcs11-openssl:/usr/lib/*/engines-3/pkcs11.so'
signers='default-jdk-headless:jarsigner osslsigncode'
sshd_libraries='libwrap0:/usr/lib/*/libwrap.so.0 libnss-wrapper:/usr/lib/*/libnss_wrapper.so'
chromium='chromium libnss3-tools:certutil fonts-dejavu-core:/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf'
hvac='python3-hvac:/usr/lib/python3/dist-packages/hvac'
boto3='python3-boto3:/usr/lib/python3/dist-packages/boto3'
pyjwt='python3-jwt:/usr/lib/python3/dist-packages/jwt python3-cryptography:/usr/lib/python3/dist-packages/cryptography'
pykmip='python3-pykmip:/usr/lib/python3/dist-packages/kmip'
haproxy_libraries='liblua5.3-0:/usr/lib/*/liblua5.3.so.0 libopentracing-c-wrapper0:/usr/lib/*/libopentracing-c-wrapper.so.0'
ceph_libraries='python3-rados:/usr/lib/python3/dist-packages/rados.*.so librgw2:/usr/lib/*/librgw.so.2 libaio1:/usr/lib/*/libaio.so.1'
ceph_libraries+=' libfuse2:/usr/lib/*/libfuse.so.2 libleveldb1d:/usr/lib/*/libleveldb.so.1d libpmem1:/usr/lib/*/libpmem.so.1'
ceph_libraries+=' libboost-filesystem1.74.0:/usr/lib/*/libboost_filesystem.so.1.74.0'
glewlwyd_libraries='libconfig9:/usr/lib/*/libconfig.so.9 libhoel1.4:/usr/lib/*/libhoel.so.1.4 libiddawc1.1:/usr/lib/*/libiddawc.so.1.1'
glewlwyd_libraries+=' libcbor0.8:/usr/lib/*/libcbor.so.0.8 liboath0:/usr/lib/*/liboath.so.0 libldap-2.5-0:/usr/lib/*/libldap-2.5.so.0'
mariadb_libraries='libaio1:/usr/lib/*/libaio.so.1 liburing2:/usr/lib/*/liburing.so.2 libnuma1:/usr/lib/*/libnuma.so.1'
mariadb_libraries+=' libcurl4:/usr/lib/*/libcurl.so.4 libedit2:/usr/lib/*/libedit.so.2 libncurses6:/usr/lib/*/libncurses.so.6'
knot_libraries='libknot13:/usr/lib/*/libknot.so.13 libdnssec9:/usr/lib/*/libdnssec.so.9 libzscanner4:/usr/lib/*/libzscanner.so.4'
knot_libraries+=' liburcu8:/usr/lib/*/liburcu.so.8 libcap-ng0:/usr/lib/*/libcap-ng.so.0'
openvpn_libraries='liblzo2-2:/usr/lib/*/liblzo2.so.2 libpkcs11-helper1:/usr/lib/*/libpkcs11-helper.so.1'
openvpn_libraries+=' libnl-genl-3-200:/usr/lib/*/libnl-genl-3.so.200 libcap-ng0:/usr/lib/*/libcap-ng.so.0'
x509_verifiers='gnutls-bin:certtool default-jdk-headless:javac libmbedtls-dev:/usr/include/mbedtls/x509_crt.h'
mariadb_plugin=.cache/debian/usr/lib/mysql/plugin/hashicorp_key_management.so
mariadb_server="mariadb-server-core:mariadbd mariadb-client-core:mariadb mariadb-plugin-hashicorp-key-management:$mariadb_plugin"
tpm2_pkcs11='libtpm2-pkcs11-1:/usr/lib/*/pkcs11/libtpm2_pkcs11.so libtpm2-pkcs11-tools:tpm2_ptool tpm2-tools:tpm2_getrandom dbus-daemon'
tpm2_pkcs11+=' libtss2-tcti-tabrmd0:/usr/lib/*/libtss2-tcti-tabrmd.so.0 libtss2-tcti-swtpm0:/usr/lib/*/libtss2-tcti-swtpm.so.0'

part rig "the cluster and the shell that the tests in interop use" package=interop/rig
part prometheus "Prometheus scrapes a cluster, and promtool checks the alert rules" \
  package=cmd/e2e tests="TestAlertRules TestMonitoring" unpack="prometheus promtool"
part rsyslog "rsyslog receives every record, although it is killed; the guide to a key passes the PCI report" \
  package=cmd/e2e tests="TestSyslog TestTheGuidePassesThePCIReport" \
  install="rsyslog:/usr/sbin/rsyslogd rsyslog-gnutls:/usr/lib/*/rsyslog/lmnsd_gtls.so"
part rclone "rclone keeps an archive of the logs" package=cmd/e2e tests="TestArchive" install="rclone"
part restic "restic stores scheduled backups, and lets old ones expire" \
  package=cmd/internal/node/autobackup tests="TestRestic" install="restic"
part tpm2-pkcs11 "a node's keystore is sealed to a software TPM, and moved to libtpm2-pkcs11" \
  package=cmd/e2e tests="TestThePageOnSealedKeystores" install="$tpm2_pkcs11 opensc:pkcs11-tool" unpack="tpm2-abrmd"
part wine "under Wine, a Windows custodian takes part in a ceremony, unseals and approves, and a Windows client uses keys" \
  package=cmd/e2e tests="TestAWindowsUser" \
  install="wine wine64:/usr/lib/wine/wine64 gcc-mingw-w64-x86-64-win32:x86_64-w64-mingw32-gcc"
part certbot "certbot gets certificates from conclave-acme" \
  package=interop/acme tests="TestCertbot" install="certbot iproute2:ip"
part acme-clients "dehydrated, lego and Caddy renew by every challenge, although an ACME server restarts or is lost" \
  package=interop/acme tests="TestDehydratedLegoAndCaddy" install="iproute2:ip bsdextrautils:hexdump $knot_libraries" \
  unpack="dehydrated lego caddy knot:knotd"
part cert-manager "cert-manager's own code issues certificates through Vault's PKI API" \
  package=interop/certmanager install="jq"
part browser "the driver of Chromium finds the faults that are planted in pages" package=interop/browser install="$chromium"
part console "the console works in Chromium" package=interop/console install="$chromium fonts-liberation jq"
part glewlwyd "people log in through Glewlwyd with a client secret, and each preset accepts its product's claims" \
  package=interop/logins install="sqlite3 $glewlwyd_libraries" unpack="glewlwyd"
part nginx "nginx serves renewed certificates, and zlint accepts what a CA issues" \
  package=interop/issuers tests="TestThePageOnAuthorities TestARootThatNeedsApproval TestZlintAcceptsWhatIsIssued" \
  install="jq" unpack="nginx"
part jwt "go-oidc verifies the tokens that a cluster issues" package=interop/issuers tests="TestThePageOnJWTs"
part ssh "OpenSSH accepts the certificates and the revocation list of a CA" \
  package=interop/issuers tests="TestThePageOnSSHCertificates TestAnImportedSSHCAKeepsItsPast" \
  install="$sshd_libraries" unpack="openssh-server:sshd"
part gnutls "certtool accepts the valid certificates of a renewed CA, and refuses the revoked ones" \
  package=interop/issuers tests="TestGnuTLSJudgesARenewedCA" install="gnutls-bin:certtool"
part rollover "OpenSSL, GnuTLS, Java, Mbed TLS, sshd, nginx, OpenVPN and PyJWT judge rightly while issuers replace their keys" \
  package=interop/rollover install="faketime $x509_verifiers $pyjwt $sshd_libraries $openvpn_libraries" \
  unpack="openssh-server:sshd nginx openvpn"
part kubernetes "kube-apiserver's own code encrypts through the KMS plugin" \
  package=interop/kubernetes \
  tests="TestThePage TestAPIServersStartWhileTheLeaderFails TestAControlPlaneRestartsWithOneNodeOfThree" \
  containers="TestThePage"
part kms-retire "kube-apiserver's own code reads old secrets after their key version is retired by the guide" \
  package=interop/kubernetes tests="TestRetiringTheVersionOfOldSecrets" install="jq"
part helm "Helm installs the chart, and its pods form a cluster" \
  package=interop/kubernetes containers="TestTheChartRuns" \
  tests="TestTheChartIsValid TestAnUpgradeEnablesNothing TestTheNotesWarnAboutBackups TestTheNotesSayWhatThePageSays TestTheChartRuns"
part helm-recovery "the chart's pods come back from a lost majority and from a total loss" \
  package=interop/kubernetes tests="TestThePodsRecover" containers="TestThePodsRecover"
part pkcs11 "OpenSSL, OpenSC, OpenSSH, jarsigner and osslsigncode sign through conclave p11" \
  package=interop/pkcs11 \
  tests="TestThePageOnTheToken TestThePageOnSSH TestEveryMechanism TestProgramsSignThroughFailovers TestJavaServesTLS13ThroughRestarts TestAJarVerifiesUnderBothRoots" \
  install="$p11_kit $signers $sshd_libraries" unpack="openssh-server:sshd"
part cosign "an image (cosign), a Debian package, a jar and a Windows program are signed with an approval" \
  package=interop/pkcs11 tests="TestThePagesOnReleases" \
  install="$p11_kit $signers jq faketime debsig-verify apt-utils:apt-ftparchive"
part packages "rpm, apt, gpg, gpgv and sqv accept signed packages, also across a key's scheduled switch" \
  package=interop/packages install="jq faketime rpm:rpmsign gpg gpgv sqv"
part kmip "PyKMIP and MongoDB's libmongocrypt keep their keys in a cluster" \
  package=interop/kmip tests="TestThePageOnKMIP TestPyKMIP TestMovingFromPyKMIP TestLibmongocrypt" \
  install="jq sqlite3 $pykmip libmongocrypt0:/usr/lib/*/libmongocrypt.so.0"
part kmip-clients "OpenSSL accepts appliances' certificates; kmip-go and OpenBao's seal encrypt by KMIP" \
  package=interop/kmip tests="TestKMIPGo TestOpenBaosSeal TestAppliances TestAReplicaKeepsTheAlert" \
  install="jq openssl $pykmip"
part kmip-radosgw "Ceph's RADOS Gateway reads objects with KMIP keys, although a node is killed and a key is retired" \
  package=interop/kmip tests="TestRadosGatewayByKMIP TestRetiringTheKeyOfARadosGateway" install="jq $ceph_libraries" \
  unpack="radosgw ceph-mon ceph-osd ceph-base:monmaptool ceph-common:radosgw-admin"
part sops "SOPS keeps secrets in a git repository" package=interop/vault tests="TestSOPS"
part aws "the AWS CLI, boto3, the Go SDK and curl use keys through Amazon's protocols" \
  package=interop/aws tests="TestTheAWSCLIAndBoto3 TestTheGoSDK TestAnExternalKeyStore" \
  install="jq iproute2:ip awscli:/usr/bin/aws $boto3"
part haproxy "hvac, boto3 and PyKMIP see no failure through HAProxy while nodes restart, drain and die" \
  package=interop/balancer install="jq iproute2:ip $hvac $boto3 $pykmip $haproxy_libraries" unpack="haproxy"
part programs "hvac, boto3, PyJWT, Tink, curl and Java run the examples for applications, also through the agent's port" \
  package=interop/programs install="jq iproute2:ip default-jdk-headless:javac $hvac $boto3 $pyjwt"
part aws-sops "SOPS encrypts through the AWS KMS API" package=interop/aws tests="TestSOPS" install="iproute2:ip"
part aws-cosign "cosign signs through the AWS KMS API" package=interop/aws tests="TestCosign" install="iproute2:ip"
part clevis "Clevis unlocks a LUKS2 volume by Tang, also after a version is retired and with a node down" \
  package=interop/tang install="jq iproute2:ip clevis clevis-luks:clevis-luks-bind cryptsetup-bin:/sbin/cryptsetup"
part vault-clients "the client libraries of Vault and OpenBao, and the requests of Terraform" \
  package=interop/vault \
  tests="TestLibraries TestLogins TestTheSealOfOpenBao TestKeysMoveOver TestTheRequestsOfTerraform TestTerraformReadsBackWhatItWrote" \
  install="jq"
part vault-derived "Vault's key library and Conclave read each other's derived and convergent ciphertexts" \
  package=interop/vault tests="TestDerivedKeysMoveOver TestDerivationNeedsSoftTokens"
part vault-move "a transit mount moves in, also with kills, and back into an empty server: OpenBao if bao is on the PATH" \
  package=interop/move install="jq" seeded=yes
part hvac "Debian's hvac logs in by AppRole, enables mounts, uses transit keys and runs the README's example" \
  package=interop/vault tests="TestHvac TestTheReadmesApplication" install="jq $hvac"
part ansible "Ansible's community.hashi_vault logs in, lists keys, encrypts and issues a certificate" \
  package=interop/vault tests="TestAnsible" \
  install="jq $hvac ansible:/usr/lib/python3/dist-packages/ansible_collections/community/hashi_vault"
part radosgw "Ceph's RADOS Gateway encrypts objects with a transit key, whose old version is then retired" \
  package=interop/vault tests="TestRadosGateway" install="jq $ceph_libraries" \
  unpack="radosgw ceph-mon ceph-osd ceph-base:monmaptool ceph-common:radosgw-admin"
part leave "after the cluster is deleted, the manual's script, Vault's library, an API server, MariaDB and Tang read its data" \
  package=interop/leave \
  install="jq iproute2:ip clevis libhttp-parser2.9:/usr/lib/*/libhttp_parser.so.2.9 $hvac $boto3 $pykmip $mariadb_libraries" \
  unpack="$mariadb_server tang-common:.cache/debian/usr/libexec/tangd"
part mariadb "MariaDB reads its encrypted tables after a rotation, the loss of the leader, a restore and a retirement" \
  package=interop/mariadb install="jq $mariadb_libraries" unpack="$mariadb_server"
