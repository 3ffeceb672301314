// Command provisioner creates volumes for the lab's node: a directory for each claim of its storage classes. It deletes the
// directories of released volumes. The volumes have the type "local", because the kubelet then applies the fsGroup of a pod to
// their files. Their size is not enforced, so an expansion takes effect immediately.
//
//	provisioner API-SERVER PKI DIRECTORY
//
// PKI is the directory of the lab's certificates. The program uses only the standard library, because client-go takes minutes to
// compile.
package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

// The storage classes in storage.yaml. The API server rejects expansions of claims of the second one. The third one is for a quota.
var labClasses = map[string]bool{"lab": true, "lab-fixed": true, "lab-rationed": true}

const (
	provisionerName         = "metastore.io/lab"
	provisionedByAnnotation = "pv.kubernetes.io/provisioned-by"
	// The scheduler writes the name of the selected node into this annotation.
	selectedNodeAnnotation = "volume.kubernetes.io/selected-node"
	pollInterval           = 250 * time.Millisecond
)

var errConflict = errors.New("the object exists already, or has changed")

type object = map[string]any

type metadata struct {
	Name, Namespace, UID, ResourceVersion, DeletionTimestamp string
	Annotations                                              map[string]string
}

type resources struct{ Storage string }

type claim struct {
	Metadata metadata
	Spec     struct {
		AccessModes                  []string
		StorageClassName, VolumeName string
		Resources                    struct{ Requests resources }
	}
	Status struct {
		Phase    string
		Capacity resources
	}
}

type volume struct {
	Metadata metadata
	Spec     struct{ Local struct{ Path string } }
	Status   struct{ Phase string }
}

type provisioner struct {
	client            *http.Client
	server, directory string
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: provisioner API-SERVER PKI DIRECTORY")
	}
	client, err := newClient(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	p := provisioner{client: client, server: os.Args[1], directory: os.Args[3]}
	for ; ; time.Sleep(pollInterval) {
		if err := errors.Join(p.reconcileClaims(), p.deleteVolumes()); err != nil {
			log.Print(err)
		}
	}
}

func newClient(pki string) (*http.Client, error) {
	certificate, err := tls.LoadX509KeyPair(filepath.Join(pki, "admin.crt"), filepath.Join(pki, "admin.key"))
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(filepath.Join(pki, "ca.crt"))
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config}, Timeout: time.Minute}, nil
}

// send sends a request for a resource of the core API group, and decodes the response into result. Both objects can be nil.
func (p provisioner) send(method, path string, body object, result any) error {
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequest(method, p.server+"/api/v1/"+path, &content)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := p.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusConflict:
		return errConflict
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s", method, path, text)
	case result == nil:
		return nil
	}
	return json.Unmarshal(text, result)
}

func (p provisioner) reconcileClaims() error {
	var claims struct{ Items []claim }
	if err := p.send(http.MethodGet, "persistentvolumeclaims?resourceVersion=0", nil, &claims); err != nil {
		return err
	}
	for _, c := range claims.Items {
		var err error
		switch {
		case !labClasses[c.Spec.StorageClassName]:
		case c.Status.Phase == "Pending" && c.Spec.VolumeName == "" && c.Metadata.Annotations[selectedNodeAnnotation] != "":
			err = p.createVolume(c)
		// The capacity is a copy of an earlier request, and the API server rejects smaller ones.
		case c.Status.Phase == "Bound" && c.Spec.Resources.Requests != c.Status.Capacity:
			err = p.expandVolume(c)
		}
		// The list can be outdated.
		if err != nil && !errors.Is(err, errConflict) {
			return err
		}
	}
	return nil
}

func (p provisioner) createVolume(c claim) error {
	name := "pvc-" + c.Metadata.UID
	path := filepath.Join(p.directory, name)
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	onNode := object{"key": "kubernetes.io/hostname", "operator": "In", "values": []string{c.Metadata.Annotations[selectedNodeAnnotation]}}
	err := p.send(http.MethodPost, "persistentvolumes", object{
		"metadata": object{"name": name, "annotations": object{provisionedByAnnotation: provisionerName}},
		"spec": object{
			"capacity":                      object{"storage": c.Spec.Resources.Requests.Storage},
			"accessModes":                   c.Spec.AccessModes,
			"storageClassName":              c.Spec.StorageClassName,
			"persistentVolumeReclaimPolicy": "Delete",
			"claimRef": object{
				"apiVersion": "v1", "kind": "PersistentVolumeClaim",
				"namespace": c.Metadata.Namespace, "name": c.Metadata.Name, "uid": c.Metadata.UID,
			},
			"local":        object{"path": path},
			"nodeAffinity": object{"required": object{"nodeSelectorTerms": []object{{"matchExpressions": []object{onNode}}}}},
		},
	}, nil)
	if err == nil {
		log.Printf("created %s for %s/%s", name, c.Metadata.Namespace, c.Metadata.Name)
	}
	return err
}

// expandVolume changes the capacity of the volume before that of the claim, as other provisioners do.
func (p provisioner) expandVolume(c claim) error {
	capacity := object{"capacity": object{"storage": c.Spec.Resources.Requests.Storage}}
	if err := p.send(http.MethodPatch, "persistentvolumes/"+c.Spec.VolumeName, object{"spec": capacity}, nil); err != nil {
		return err
	}
	path := fmt.Sprintf("namespaces/%s/persistentvolumeclaims/%s/status", c.Metadata.Namespace, c.Metadata.Name)
	err := p.send(http.MethodPatch, path, object{"metadata": object{"resourceVersion": c.Metadata.ResourceVersion}, "status": capacity}, nil)
	if err == nil {
		log.Printf("expanded %s to %s", c.Spec.VolumeName, c.Spec.Resources.Requests.Storage)
	}
	return err
}

func (p provisioner) deleteVolumes() error {
	var volumes struct{ Items []volume }
	if err := p.send(http.MethodGet, "persistentvolumes?resourceVersion=0", nil, &volumes); err != nil {
		return err
	}
	for _, v := range volumes.Items {
		isReleased := v.Status.Phase == "Released" && v.Metadata.DeletionTimestamp == ""
		if !isReleased || v.Metadata.Annotations[provisionedByAnnotation] != provisionerName {
			continue
		}
		if err := os.RemoveAll(v.Spec.Local.Path); err != nil {
			return err
		}
		if err := p.send(http.MethodDelete, "persistentvolumes/"+v.Metadata.Name, nil, nil); err != nil {
			return err
		}
		log.Printf("deleted %s", v.Metadata.Name)
	}
	return nil
}
