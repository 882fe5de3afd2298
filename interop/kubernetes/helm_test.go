package kubernetes

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"

	"github.com/conclave-vault/conclave/interop/rig"
)

var chart = filepath.Join(rig.Root(), "scripts", "package", "helm")

// decode refuses unknown and double fields, as an API server does with strict validation.
func decode(t *testing.T, manifest string) (objects []runtime.Object) {
	t.Helper()
	scheme := runtime.NewScheme()
	must(t, errors.Join(corev1.AddToScheme(scheme), appsv1.AddToScheme(scheme), policyv1.AddToScheme(scheme)))
	for _, document := range regexp.MustCompile(`(?m)^---$`).Split(manifest, -1) {
		if strings.TrimSpace(document) == "" {
			continue
		}
		o, _, err := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer().Decode([]byte(document), nil, nil)
		if err != nil {
			t.Fatalf("%v:\n%s", err, document)
		}
		objects = append(objects, o)
	}
	return objects
}

func all[T runtime.Object](objects []runtime.Object) (found []T) {
	for _, o := range objects {
		if is, ok := o.(T); ok {
			found = append(found, is)
		}
	}
	return found
}

// podsOf are the pods that the StatefulSet's controller makes.
func podsOf(set *appsv1.StatefulSet) (pods []*corev1.Pod) {
	for i := range *set.Spec.Replicas {
		template := set.Spec.Template.DeepCopy()
		pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
		pod.Name = fmt.Sprintf("%s-%d", set.Name, i)
		pod.Labels[appsv1.StatefulSetPodNameLabel] = pod.Name
		for _, claim := range set.Spec.VolumeClaimTemplates {
			source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + pod.Name}}
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: source})
		}
		pods = append(pods, pod)
	}
	return pods
}

func TestTheChartIsValid(t *testing.T) {
	t.Parallel()
	s := rig.NewShell(t)
	s.Install(t, "helm")
	program := filepath.Join(s.Dir, "conclave")
	_, err := try("go", "build", "-C", rig.Root(), "-o", program, "./cmd/conclave")
	must(t, err)
	everything, err := filepath.Abs("testdata/everything.yaml")
	must(t, err)
	for values, services := range map[string]int{" --set backups.enabled=false": 2, " --values " + everything: 7} {
		s.Run(t, "helm lint --strict "+chart+values)
		objects := decode(t, s.Run(t, "helm template keys "+chart+values))
		set := all[*appsv1.StatefulSet](objects)[0]
		pods := podsOf(set)
		selects := func(what string, selector map[string]string, want int) {
			got := 0
			for _, pod := range pods {
				if len(selector) > 0 && labels.SelectorFromSet(selector).Matches(labels.Set(pod.Labels)) {
					got++
				}
			}
			if got != want {
				t.Errorf("%s selects %d pods, want %d", what, got, want)
			}
		}
		selects("the StatefulSet", set.Spec.Selector.MatchLabels, len(pods))
		selects("the budget", all[*policyv1.PodDisruptionBudget](objects)[0].Spec.Selector.MatchLabels, len(pods))
		apart := set.Spec.Template.Spec.Affinity.PodAntiAffinity
		terms := apart.RequiredDuringSchedulingIgnoredDuringExecution
		for _, preferred := range apart.PreferredDuringSchedulingIgnoredDuringExecution {
			terms = append(terms, preferred.PodAffinityTerm)
		}
		selects("the anti-affinity", terms[0].LabelSelector.MatchLabels, len(pods))
		if got := len(all[*corev1.Service](objects)); got != services {
			t.Errorf("%d services, want %d", got, services)
		}
		for _, service := range all[*corev1.Service](objects) {
			want := len(pods)
			if regexp.MustCompile(`-\d$`).MatchString(service.Name) {
				want = 1
			}
			selects(service.Name, service.Spec.Selector, want)
			settings := all[*corev1.ConfigMap](objects)[0].Data[cmp.Or(service.Spec.Selector[appsv1.StatefulSetPodNameLabel], pods[0].Name)+".yaml"]
			for _, suffix := range []string{"", ".default", ".default.svc", ".default.svc.cluster.local"} {
				if name := service.Name + suffix; service.Spec.ClusterIP != corev1.ClusterIPNone && !strings.Contains(settings, "- "+name+"\n") {
					t.Errorf("api.names lacks %s:\n%s", name, settings)
				}
			}
		}
		for _, pod := range pods { // the program takes the settings, and misses only the node
			must(t, os.WriteFile(filepath.Join(s.Dir, "node.yaml"), []byte(all[*corev1.ConfigMap](objects)[0].Data[pod.Name+".yaml"]), 0o600))
			if said := s.Refuses(t, program+" health --config node.yaml"); !strings.Contains(said, "node "+pod.Name+" does not run here") {
				t.Error(said)
			}
		}
	}
	for args, want := range map[string]string{
		"keys --set replicas=2": "replicas", "keys --set replica=3": "replica", "keys --set config.node=n1": "node", "keys --set config.hsm.pin.file=x": "pin",
		"keys --set restartAfterSeconds=5": "restartAfterSeconds", "keys --set datacenters={a}": "one for each", strings.Repeat("k", 50): "shorter name",
		"keys --set apiNames.extra={vault:7443}": "extra", "keys --set nodeConfig.n1.witness=true": "no pod n1",
		"keys --set backups.enabled=true,extraVolumes[0].name=backups": "rename the volume",
		"keys --set extraContainers[0].name=conclave":                  "another name",
	} {
		if said := s.Refuses(t, "helm template --set backups.enabled=false "+args+" "+chart); !strings.Contains(said, want) {
			t.Errorf("%s: %s", args, said)
		}
	}
	if said := s.Refuses(t, "helm template keys "+chart); !strings.Contains(said, "backups.enabled: set it") {
		t.Errorf("without a choice about backups: %s", said)
	}
}

// TestAnUpgradeEnablesNothing also renders the chart without its newer values, as "helm upgrade --reuse-values" does.
func TestAnUpgradeEnablesNothing(t *testing.T) {
	t.Parallel()
	s := rig.NewShell(t)
	s.Install(t, "helm")
	for _, values := range []string{"", " --set backups.size=null,user=null,stopDelaySeconds=null,nodeConfig=null,extraEnv=null"} {
		objects := decode(t, s.Run(t, "helm template conclave --kube-version 1.30.0 --set backups.enabled=false "+chart+values))
		set, settings := all[*appsv1.StatefulSet](objects)[0].Spec, all[*corev1.ConfigMap](objects)
		pod := set.Template.Spec
		if len(set.VolumeClaimTemplates) != 1 || *pod.SecurityContext.RunAsUser != 65532 {
			t.Errorf("%q changes the claims or the user: %v", values, set)
		}
		if len(settings) != 1 || len(settings[0].Data) != int(*set.Replicas) {
			t.Errorf("%q does not give each pod its settings, once: %v", values, settings)
		}
		if text := settings[0].Data["conclave-0.yaml"]; strings.Contains(text, "backup") { // 1.0.0-rc.1 cannot read backup: none
			t.Errorf("%q adds a setting: %s", values, text)
		}
		if delay := pod.Containers[0].Lifecycle.PreStop.Sleep.Seconds; delay == 0 || *pod.TerminationGracePeriodSeconds != delay+30 {
			t.Errorf("%q leaves a pod no time to stop: %v", values, pod)
		}
	}
}

func TestTheNotesWarnAboutBackups(t *testing.T) {
	t.Parallel()
	s := rig.NewShell(t)
	s.Install(t, "helm")
	for values, want := range map[string]string{
		"backups.enabled=true":  "",
		"backups.enabled=false": "no node makes backups",
		"config.backup=none":    "",
		"backups.enabled=true,nodeConfig.conclave-1.backup=none":             "",
		"nodeConfig.conclave-1.backup.directory=/var/lib/conclave":           "backup.directory of conclave-1 is on its data volume",
		"config.backup.directory=/mnt/none":                                  "backup.directory of conclave-0 is on no volume",
		"config.backup.directory=/mnt/b,extraVolumeMounts[0].mountPath=/mnt": "",
	} {
		install := "helm install conclave " + chart + " --dry-run=client --set backups.enabled=false --set " + values
		_, warning, warns := strings.Cut(s.Run(t, install), "WARNING: ")
		if warns != (want != "") || !strings.HasPrefix(warning, want) {
			t.Errorf("%s: the warning is %q, want %q", values, warning, want)
		}
	}
}

func TestTheNotesSayWhatThePageSays(t *testing.T) {
	t.Parallel()
	s := rig.NewShell(t)
	s.Install(t, "helm")
	page, err := os.ReadFile(filepath.Join(rig.Root(), "docs", "operations", "containers.md"))
	must(t, err)
	_, notes, _ := strings.Cut(s.Run(t, "helm install conclave "+chart+" --dry-run=client --set backups.enabled=true"), "NOTES:")
	notes, _, _ = strings.Cut(notes, "\n4. ")
	commands := regexp.MustCompile(`(?m)^    (.+)`).FindAllStringSubmatch(strings.ReplaceAll(notes, " -n default", ""), -1)
	if len(commands) < 10 {
		t.Fatalf("the notes are: %s", notes)
	}
	for _, c := range commands {
		if !strings.Contains(string(page), "\n"+c[1]+"\n") {
			t.Errorf("the page, which is played, does not have: %s", c[1])
		}
	}
}

// release is the chart, installed.
type release struct {
	*kubelet
	pods   []*corev1.Pod
	domain string // of the pods' names
	api    string // where the first pod's port for clients is published
	rolls  bool   // the controller deletes the pods of an old revision

	copyOut string   // the page's commands that fetch the backups
	pruned  []string // the ConfigMaps that Helm deletes unless the next revision has them
}

// install takes what Helm has rendered.
func (r *release) install() {
	manifest, err := os.ReadFile(filepath.Join(r.dir, "manifest.yaml"))
	must(r.t, err)
	objects := decode(r.t, string(manifest))
	for _, name := range r.pruned {
		must(r.t, os.RemoveAll(filepath.Join(r.dir, "configmaps", name)))
	}
	for _, m := range all[*corev1.ConfigMap](objects) {
		if m.Annotations["helm.sh/resource-policy"] != "keep" {
			r.pruned = append(r.pruned, m.Name)
		}
		must(r.t, os.MkdirAll(filepath.Join(r.dir, "configmaps", m.Name), 0o700))
		for key, text := range m.Data {
			must(r.t, os.WriteFile(filepath.Join(r.dir, "configmaps", m.Name, key), []byte(text), 0o600))
		}
	}
	set := all[*appsv1.StatefulSet](objects)[0]
	for _, s := range all[*corev1.Service](objects) {
		if s.Name == set.Spec.ServiceName && s.Spec.ClusterIP == corev1.ClusterIPNone && s.Spec.PublishNotReadyAddresses {
			r.domain = s.Name + "." + s.Namespace + ".svc.cluster.local"
		}
	}
	if r.domain == "" || set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement {
		r.t.Fatal("pods that are not ready would have no names, or would keep the next from starting")
	}
	if c := set.Spec.Template.Spec.SecurityContext; c.RunAsUser == nil && c.FSGroup == nil { // as OpenShift assigns them
		c.RunAsUser, c.RunAsGroup, c.FSGroup = new(int64(54321)), new(int64(0)), new(int64(54321))
	}
	r.pods, r.rolls = podsOf(set), set.Spec.UpdateStrategy.Type != appsv1.OnDeleteStatefulSetStrategyType
	r.syncAll()
}

func (r *release) syncAll() {
	r.t.Helper()
	for i, pod := range r.pods {
		more := []string{"--network-alias", pod.Name + "." + r.domain}
		if i == 0 {
			more = append(more, "--publish", r.api+":7443")
		}
		r.sync(pod, more...)
	}
}

// alive waits until the pods have started. Then they must be alive, and get ready or not be.
func (r *release) alive(ready bool, pods ...*corev1.Pod) {
	r.t.Helper()
	for _, pod := range pods {
		c := pod.Spec.Containers[0]
		rig.Eventually(r.t, "the start of "+pod.Name, func() error { return r.probe(pod, c.StartupProbe) })
		rig.Eventually(r.t, pod.Name+" to be alive", func() error { return r.probe(pod, c.LivenessProbe) })
		rig.Eventually(r.t, "the readiness of "+pod.Name, func() error { // on a busy machine, a probe can time out
			err := r.probe(pod, c.ReadinessProbe)
			if !ready && err == nil {
				r.t.Fatalf("%s should not be ready", pod.Name)
			}
			if exit, ok := errors.AsType[*exec.ExitError](err); !ready && ok && (exit.ExitCode() == 6 || exit.ExitCode() == 7) {
				return nil
			}
			return err
		})
	}
}

// waits wants a pod that has no cluster to run on, and never to be killed for that.
func (r *release) waits(pod *corev1.Pod) {
	r.t.Helper()
	r.logs(pod, "it waits for conclave init")
	if startup := pod.Spec.Containers[0].StartupProbe; r.probe(pod, startup) == nil || startup.FailureThreshold != math.MaxInt32 {
		r.t.Fatalf("%s counts as started, or has only some time for it", pod.Name)
	}
}

// logs waits until the pod has logged a text.
func (r *release) logs(pod *corev1.Pod, text string) {
	r.t.Helper()
	rig.Eventually(r.t, "the log of "+pod.Name, func() error { return says(text)(try("docker", "logs", r.id+"-"+pod.Name)) })
}

func says(want string) func(string, error) error {
	return func(got string, err error) error {
		if err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("%q is not in: %s", want, got)
		}
		return err
	}
}

const (
	custodians = "--identity alice.key --identity bob.key --passphrase-file phrase"
	genesis    = `umask 077; echo "walnut ferry copper lantern" > phrase
for name in alice bob; do conclave custodian new --name $name --out $name.key --passphrase-file phrase; done
conclave ceremony generate --threshold 2 --custodian alice.key.pub --custodian bob.key.pub
roster=$(conclave ceremony status --field roster_sha256)
conclave ceremony generate --identity alice.key --passphrase-file phrase --roster $roster & alice=$!
conclave ceremony generate --identity bob.key --passphrase-file phrase --roster $roster
wait $alice`
)

// installed follows the page's installation with more flags for Helm. The key k has encrypted "hello" into the file sealed.
func installed(t *testing.T, flags string) (*release, *rig.Shell, *rig.Page) {
	t.Helper()
	r, s := &release{kubelet: newKubelet(t)}, rig.NewShell(t)
	r.api = fmt.Sprint("127.0.0.1:", rig.Port(t))
	testdata, err := filepath.Abs("testdata")
	must(t, err)
	s.Run(t, fmt.Sprintf(`export KUBE=%s KUBE_ID=%s REAL_HELM=%s PATH="%s:%[1]s/bin:$PATH"`, r.dir, r.id, rig.Tool(t, "helm"), testdata))
	page := s.Page(t, "containers.md#helm", "scripts/package/helm", chart+" "+flags, "registry.example/conclave", r.id,
		"127.0.0.1:7443", r.api)

	page.Next("helm install")
	r.install()
	for _, pod := range r.pods {
		r.waits(pod)
	}
	page.Next("/conclave init")
	r.alive(false, r.pods[0])
	rig.Eventually(t, "a leader", func() error { return says("conclave-0")(s.Try("conclave status --field leader")) })
	page.Next("conclave node token")
	r.syncAll()
	r.alive(false, r.pods...)
	rig.Eventually(t, "three voters", func() error { return says("3")(s.Try(`conclave node list -o json | grep -o '"voter":true' | wc -l`)) })
	page.Next("delete secret")
	r.syncAll()
	s.Run(t, genesis)
	page.Next("/conclave health")
	s.Run(t, "conclave unseal "+custodians)
	r.alive(true, r.pods...)
	s.Run(t, "conclave key create k --algorithm aes-256-gcm; echo hello | conclave encrypt k --out sealed")
	r.copyOut = page.Take("")
	return r, s, page
}

func TestTheChartRuns(t *testing.T) {
	t.Parallel()
	r, s, page := installed(t, "")
	decrypts := func() {
		t.Helper()
		must(t, says("hello")(s.Try("conclave decrypt k --in sealed --out -")))
	}

	t.Log("each pod comes back at another address, and the others unseal it")
	for i, remove := range []func(){func() { page.Next("delete pod") }, func() { s.Run(t, "kubectl delete pod conclave-2") }, func() { s.Run(t, "kubectl delete pod conclave-0") }} {
		rig.Eventually(t, "the restart keys", func() error { return restartKeysAreKept(s) })
		rig.Eventually(t, "can-restart", func() error {
			return says("can restart")(s.Try(fmt.Sprint("conclave node can-restart conclave-", (i+1)%3)))
		})
		remove()
		r.syncAll()
		r.alive(true, r.pods[(i+1)%3])
		decrypts()
	}

	t.Log("an old pod's container restarts after an upgrade to settings that its image refuses")
	rig.Eventually(t, "the restart keys", func() error { return restartKeysAreKept(s) })
	old := r.pods
	s.Run(t, "helm upgrade conclave "+chart+" --set backups.enabled=true,image.tag=later,config.log.of_a_later_release=true")
	r.install()
	r.pods = old
	s.Run(t, "docker stop $KUBE_ID-conclave-1; docker rm $KUBE_ID-conclave-1")
	r.syncAll()
	r.alive(true, r.pods...)

	t.Log("an upgrade while a lower pod is down: a rolling update would delete the highest pod")
	r.upgradeDuringOutage(s, "conclave-1", "conclave-2")
	decrypts()
	t.Log("an upgrade without a quorum: a rolling update would delete every unready pod")
	r.upgradeDuringOutage(s, "conclave-1 conclave-2", "conclave-0")
	decrypts()

	t.Log("a pod without a quorum is alive, and not ready")
	s.Run(t, "kubectl delete pod conclave-1 conclave-2")
	rig.Eventually(t, "the end of the lease", func() error {
		if r.probe(r.pods[0], r.pods[0].Spec.Containers[0].ReadinessProbe) == nil {
			return errors.New("it is ready")
		}
		return nil
	})
	r.alive(false, r.pods[0])

	t.Log("all come back at other addresses, sealed, and custodians unseal them")
	s.Run(t, "kubectl delete pod conclave-0")
	r.syncAll()
	r.alive(false, r.pods...)
	s.Run(t, "conclave unseal "+custodians)
	r.alive(true, r.pods...)
	decrypts()

	t.Log("a pod that has lost its volume waits, and joins anew")
	s.Run(t, "kubectl delete pod conclave-2; rm -r $KUBE/claims/data-conclave-2")
	r.syncAll()
	r.waits(r.pods[2])
	s.Run(t, `conclave node remove conclave-2 --reason "the volume is lost"
mkdir -m 700 join; conclave node token conclave-2 --out join/conclave-2; kubectl create secret generic conclave-join --from-file=join`)
	r.syncAll()
	r.alive(false, r.pods[2])
	s.Run(t, `key=$(kubectl exec conclave-2 -- /conclave health --config /etc/conclave/node.yaml --field fingerprint)
conclave ceremony roster --admit conclave-2 --key "$key" `+custodians+`
conclave unseal `+custodians)
	r.alive(true, r.pods...)
}

// upgradeDuringOutage stops some pods, and plays the controller, whose rolling update would delete the pod next.
// The manual's procedure must leave that pod alone too, and all pods must serve again without custodians.
func (r *release) upgradeDuringOutage(s *rig.Shell, down, next string) {
	r.t.Helper()
	rig.Eventually(r.t, "the restart keys", func() error { return restartKeysAreKept(s) })
	s.Run(r.t, "kubectl delete pod "+down)
	if r.rolls {
		s.Run(r.t, "kubectl delete pod "+next)
	}
	if said := s.Refuses(r.t, "conclave node can-restart "+next); !strings.Contains(said, "do not restart node "+next) {
		r.t.Fatal(said)
	}
	r.syncAll()
	r.alive(true, r.pods...)
}

// restartKeysAreKept is what minReadySeconds gives time for.
func restartKeysAreKept(s *rig.Shell) error {
	return says("3")(s.Try(`conclave status -o json | grep -o '"restart_keepers":\["[^]]*,[^]]*\]' | wc -l`))
}
