# The Debian and RPM packages, made by nfpm (https://nfpm.goreleaser.com). build.sh sets the variables.
name: metastore
arch: ${ARCHITECTURE}
version: ${VERSION}
release: "1"
section: database
maintainer: The maintainers of MetaStore <${REPOSITORY}/issues>
vendor: MetaStore
homepage: ${REPOSITORY}
license: Apache-2.0
# The permissions in the packages do not depend on those in the clone.
umask: 0o022
description: |
  key-value store with the protocol of etcd
  MetaStore takes the place of etcd 3.7: etcdctl, kube-apiserver and clients of the v3 API work with it unchanged.
rpm:
  # Otherwise the name of the machine that builds the package.
  buildhost: localhost
overrides:
  deb: { depends: ["libc6 (>= 2.28)"] }
  rpm: { depends: ["glibc >= 2.28"] }
scripts:
  postinstall: release/after-install.sh
  preremove: release/before-remove.sh
contents:
  - { src: "${FILES}/metastore", dst: /usr/bin/metastore, expand: true }
  - { src: release/metastore.service, dst: /usr/lib/systemd/system/metastore.service }
  - { src: release/metastore.sysusers, dst: /usr/lib/sysusers.d/metastore.conf }
  - { src: release/metastore.default, dst: /etc/default/metastore, type: config|noreplace }
  - { src: "${FILES}/completions/metastore.bash", dst: /usr/share/bash-completion/completions/metastore, expand: true }
  - { src: "${FILES}/completions/metastore.fish", dst: /usr/share/fish/vendor_completions.d/metastore.fish, expand: true }
  - { src: "${FILES}/completions/_metastore", dst: /usr/share/zsh/vendor-completions/_metastore, packager: deb, expand: true }
  - { src: "${FILES}/completions/_metastore", dst: /usr/share/zsh/site-functions/_metastore, packager: rpm, expand: true }
  - { src: "${FILES}/man/*.1.gz", dst: /usr/share/man/man1/, expand: true }
  - { src: LICENSE, dst: /usr/share/doc/metastore/copyright }
  - { src: "${FILES}/third-party/metastore.txt", dst: /usr/share/doc/metastore/third-party/metastore.txt, expand: true }
