package kubernetes

import (
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/conclave-vault/conclave/interop/rig"
)

// kubelet runs pods as containers of Docker. It does with users, variables, volumes and probes what Kubernetes documents, and fails at what it does not know.
type kubelet struct {
	t       *testing.T
	id      string // begins the names of its containers; its network and its image have it too
	dir     string // secrets/NAME/KEY and configmaps/NAME/KEY are the objects; bin/conclave is the program of the image
	address netip.Addr

	reappliesFSGroup bool // at every start, whatever the policy says, as some storage drivers do
}

func newKubelet(t *testing.T) *kubelet {
	t.Helper()
	k := &kubelet{t: t, id: fmt.Sprintf("conclave-%d-%s", os.Getpid(), strings.ToLower(t.Name())), dir: t.TempDir()}
	k.run(filepath.Join(rig.Root(), "scripts", "image.sh"), "-t", k.id+":dev", "-o", filepath.Join(k.dir, "bin", "conclave"))
	t.Cleanup(func() {
		for name := range strings.FieldsSeq(k.run("docker", "ps", "--all", "--format", "{{.Names}}", "--filter", "label=kubelet="+k.id)) {
			if log, _ := try("docker", "logs", "--tail", "15", name); t.Failed() {
				t.Logf("%s:\n%s", name, log)
			}
			k.run("docker", "rm", "--force", name)
		}
		if k.address.IsValid() {
			k.run("docker", "network", "rm", k.id)
		}
		k.run("docker", "rmi", k.id+":dev")
	})
	return k
}

func try(program string, args ...string) (string, error) {
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (k *kubelet) run(program string, args ...string) string {
	k.t.Helper()
	out, err := try(program, args...)
	must(k.t, err)
	return out
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// nextAddress is one that no pod has had.
func (k *kubelet) nextAddress() string {
	if !k.address.IsValid() { // Docker knows a free subnet, but lets us choose addresses only in one that we name
		k.run("docker", "network", "create", k.id)
		subnet := k.run("docker", "network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", k.id)
		k.run("docker", "network", "rm", k.id)
		k.run("docker", "network", "create", "--subnet", subnet, k.id)
		k.address = netip.MustParsePrefix(subnet).Addr().Next()
	}
	k.address = k.address.Next()
	return k.address.String()
}

// sync brings the pod's volumes up to date, and starts it if it has no container. more goes to docker run.
func (k *kubelet) sync(pod *corev1.Pod, more ...string) {
	k.t.Helper()
	if len(pod.Spec.Containers) != 1 || len(pod.Spec.InitContainers) != 0 || pod.Spec.Containers[0].Command != nil {
		k.t.Fatal("this kubelet runs one container for each pod, with the entry point of its image")
	}
	c, name := pod.Spec.Containers[0], k.id+"-"+pod.Name
	state, absent := try("docker", "container", "inspect", "--format", "{{.State.Status}}", name)
	volumes := map[string]string{}
	for _, v := range pod.Spec.Volumes {
		volumes[v.Name] = k.volume(pod, v, absent != nil)
	}
	if absent == nil {
		if state != "running" {
			k.t.Fatalf("the container of %s is %s", pod.Name, state)
		}
		return
	}
	args := append([]string{"run", "--detach", "--name", name, "--label", "kubelet=" + k.id}, security(pod.Spec.SecurityContext, c.SecurityContext)...)
	if pod.Spec.HostNetwork {
		args = append(args, "--network", "host")
	} else { // names that are not found are asked of nobody else
		args = append(args, "--network", k.id, "--ip", k.nextAddress(), "--dns", "127.0.0.1", "--hostname", pod.Name)
	}
	var variables []string
	for _, e := range c.Env {
		if e.ValueFrom != nil {
			if e.ValueFrom.FieldRef == nil || e.ValueFrom.FieldRef.FieldPath != "metadata.name" {
				k.t.Fatalf("this kubelet does not know the source of %s", e.Name)
			}
			e.Value = pod.Name
		}
		e.Value = strings.NewReplacer(variables...).Replace(e.Value)
		args, variables = append(args, "--env", e.Name+"="+e.Value), append(variables, "$("+e.Name+")", e.Value)
	}
	expand := strings.NewReplacer(variables...).Replace
	for _, m := range c.VolumeMounts {
		if volumes[m.Name] == "" {
			k.t.Fatalf("there is no volume %s", m.Name)
		}
		source := filepath.Join(volumes[m.Name], m.SubPath, expand(m.SubPathExpr))
		if _, err := os.Stat(source); err != nil && m.SubPath != "" { // it gets the mode of the volume, and inherits the group
			must(k.t, os.Mkdir(source, 0o700))
			k.run("chmod", "--reference", volumes[m.Name], source)
		}
		args = append(args, "--mount", fmt.Sprintf("type=bind,source=%s,target=%s,readonly=%t", source, m.MountPath, m.ReadOnly))
	}
	args = append(append(args, more...), c.Image)
	for _, a := range c.Args {
		args = append(args, expand(a))
	}
	k.run("docker", args...)
}

func security(pod *corev1.PodSecurityContext, c *corev1.SecurityContext) []string {
	args := []string{fmt.Sprintf("--read-only=%t", *c.ReadOnlyRootFilesystem), fmt.Sprintf("--security-opt=no-new-privileges=%t", !*c.AllowPrivilegeEscalation)}
	for _, capability := range c.Capabilities.Drop {
		args = append(args, "--cap-drop", string(capability))
	}
	if c.RunAsUser != nil {
		return append(args, "--user", fmt.Sprint(*c.RunAsUser))
	}
	return append(args, "--user", fmt.Sprintf("%d:%d", *pod.RunAsUser, *pod.RunAsGroup), "--group-add", fmt.Sprint(*pod.FSGroup))
}

// volume returns the folder of a volume.
func (k *kubelet) volume(pod *corev1.Pod, v corev1.Volume, starting bool) string {
	k.t.Helper()
	dir := filepath.Join(k.dir, "pods", pod.Name, v.Name)
	switch {
	case v.HostPath != nil:
		if *v.HostPath.Type == corev1.HostPathDirectoryOrCreate {
			must(k.t, os.MkdirAll(v.HostPath.Path, 0o755))
		}
		return v.HostPath.Path
	case v.EmptyDir != nil:
		k.run("install", "-d", "-m", "2777", "-g", fmt.Sprint(*pod.Spec.SecurityContext.FSGroup), dir)
	case v.Secret != nil:
		k.project(pod, filepath.Join(k.dir, "secrets", v.Secret.SecretName), dir, v.Secret.DefaultMode, v.Secret.Optional)
	case v.ConfigMap != nil:
		k.project(pod, filepath.Join(k.dir, "configmaps", v.ConfigMap.Name), dir, v.ConfigMap.DefaultMode, v.ConfigMap.Optional)
	case v.PersistentVolumeClaim != nil:
		dir = filepath.Join(k.dir, "claims", v.PersistentVolumeClaim.ClaimName)
		must(k.t, os.MkdirAll(dir, 0o755))
		info, err := os.Stat(dir)
		must(k.t, err)
		// fsGroup gives the whole volume to the group at each start, unless the policy spares one whose root has it already.
		policy := pod.Spec.SecurityContext.FSGroupChangePolicy
		always := k.reappliesFSGroup || policy == nil || *policy != corev1.FSGroupChangeOnRootMismatch
		if starting && (always || info.Mode()&fs.ModeSetgid == 0) {
			k.run("chgrp", "-R", fmt.Sprint(*pod.Spec.SecurityContext.FSGroup), dir)
			k.run("chmod", "-R", "ug+rwX", dir)
			k.run("find", dir, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
		}
	default:
		k.t.Fatalf("this kubelet does not know the kind of the volume %s", v.Name)
	}
	return dir
}

// project shows the keys of an object as files of root, which the pod's fsGroup may read.
func (k *kubelet) project(pod *corev1.Pod, object, dir string, mode *int32, optional *bool) {
	k.t.Helper()
	must(k.t, os.MkdirAll(dir, 0o755))
	keys, err := os.ReadDir(object)
	if optional == nil || !*optional {
		must(k.t, err)
	}
	if mode == nil {
		mode = new(corev1.SecretVolumeSourceDefaultMode)
	}
	shown, err := os.ReadDir(dir)
	must(k.t, err)
	for _, file := range shown {
		if _, gone := os.Stat(filepath.Join(object, file.Name())); gone != nil {
			must(k.t, os.Remove(filepath.Join(dir, file.Name())))
		}
	}
	for _, key := range keys {
		draft := filepath.Join(dir, ".draft")
		k.run("install", "-o", "0", "-g", fmt.Sprint(*pod.Spec.SecurityContext.FSGroup), "-m", fmt.Sprintf("%o", *mode|0o440), filepath.Join(object, key.Name()), draft)
		must(k.t, os.Rename(draft, filepath.Join(dir, key.Name())))
	}
}

// probe runs a probe once. As in Kubernetes, its command does not get the variables that have a source.
func (k *kubelet) probe(pod *corev1.Pod, p *corev1.Probe) error {
	_, err := try("timeout", append([]string{fmt.Sprint(p.TimeoutSeconds), "docker", "exec", k.id + "-" + pod.Name}, p.Exec.Command...)...)
	return err
}
