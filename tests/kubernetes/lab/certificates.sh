# Sourced by up.sh. Creates a CA, and the certificates and kubeconfigs for the lab's Kubernetes.

# make_certificates: creates the certificates in $LAB/pki, if they do not exist or are for another address of the node.
make_certificates() (
  ! grep -qsxF "$NODE" "$LAB/pki/complete" || return 0
  rm -rf "$LAB/pki"; mkdir -p "$LAB/pki"; cd "$LAB/pki" || exit
  openssl ecparam -name prime256v1 -genkey -noout -out ca.key
  openssl req -x509 -new -key ca.key -days 3650 -subj /CN=lab -out ca.crt \
    -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,digitalSignature
  openssl genrsa -out accounts.key 2048 2>/dev/null
  local names="DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,DNS:kubernetes.default.svc.cluster.local"
  certificate apiserver /CN=kube-apiserver "$names,DNS:localhost,IP:127.0.0.1,IP:$API_SERVICE,IP:$NODE"
  certificate apiserver-kubelet /O=system:masters/CN=kube-apiserver-kubelet-client
  certificate front-proxy /CN=front-proxy-client
  certificate admin /O=system:masters/CN=admin
  certificate controllers /CN=system:kube-controller-manager
  certificate scheduler /CN=system:kube-scheduler
  certificate proxy /CN=system:kube-proxy
  certificate kubelet /O=system:nodes/CN=system:node:lab "DNS:lab,IP:$NODE,IP:127.0.0.1"
  for user in admin controllers scheduler proxy kubelet; do kubeconfig "$user" >"$user.conf"; done
  echo "$NODE" >complete
)

# certificate FILE SUBJECT [NAMES]
certificate() {
  openssl ecparam -name prime256v1 -genkey -noout -out "$1.key"
  printf 'keyUsage=critical,digitalSignature\nextendedKeyUsage=serverAuth,clientAuth\n%s\n' "${3:+subjectAltName=$3}" >"$1.extensions"
  openssl req -new -key "$1.key" -subj "$2" |
    openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -days 3650 -extfile "$1.extensions" -out "$1.crt" 2>/dev/null
}

# kubeconfig USER: prints a kubeconfig.
kubeconfig() {
  inline() { base64 --wrap=0 <"$1"; }
  cat <<EOF
apiVersion: v1
kind: Config
current-context: lab
contexts: [{ name: lab, context: { cluster: lab, user: $1 } }]
clusters: [{ name: lab, cluster: { server: "$API_SERVER", certificate-authority-data: $(inline ca.crt) } }]
users: [{ name: $1, user: { client-certificate-data: $(inline "$1.crt"), client-key-data: $(inline "$1.key") } }]
EOF
}
