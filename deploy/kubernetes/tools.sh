# Installs missing tools outside the source tree, each with its own package manager. Sourced by
# check.sh and tests/kubernetes/run.
#
# The tools are stored in ci-tools/kubernetes under CARGO_TARGET_DIR (default: target).

tools=${CARGO_TARGET_DIR:-$(git -C "$(dirname "${BASH_SOURCE[0]}")" rev-parse --show-toplevel)/target}
tools=$tools/ci-tools/kubernetes
mkdir -p "$tools"

# Prints the path of a Python that has the Kubernetes API schemas and a YAML parser, or an error.
python_with_schemas() {
  local version=1.37.0 python=$tools/python/bin/python
  if ! "$python" -c 'import kubernetes_validate, yaml' 2>/dev/null; then
    command -v python3 >/dev/null || { echo 'no python3'; return 1; }
    { python3 -m venv "$tools/python" &&
      timeout 300 "$tools/python/bin/pip" install --quiet "kubernetes-validate==$version"; } \
      >"$tools/python.log" 2>&1 ||
      { echo "kubernetes-validate $version: $(tail -n 1 "$tools/python.log")"; return 1; }
  fi
  echo "$python"
}

# helm_command MAJOR: prints the path of Helm 3 or 4, or an error. If it is missing, installs a package
# or builds it from source.
helm_command() {
  local prefix=$tools/helm-$1 package version
  case $1 in
    3) package=3 version=v3.22.0 ;;
    4) package=4.2 version=v4.2.0 ;;
    *) echo "unknown Helm version $1; use 3 or 4"; return 1 ;;
  esac
  [[ $(helm version --short 2>/dev/null) != "v$1."* ]] || { command -v helm; return; }
  if [ ! -x "$prefix/bin/helm" ] && command -v micromamba >/dev/null; then
    timeout 120 micromamba create -y -q -p "$prefix" -c conda-forge "kubernetes-helm=$package" >"$tools/helm.log" 2>&1
  fi
  if [ ! -x "$prefix/bin/helm" ]; then
    command -v go >/dev/null || { echo "no Helm $1, and no go to build it"; return 1; }
    GOBIN=$prefix/bin GOFLAGS="${HELM_GOFLAGS:-}" \
      timeout "${HELM_BUILD_SECONDS:-1200}" nice -n 10 go install "helm.sh/helm/v$1/cmd/helm@$version" \
      >"$tools/helm.log" 2>&1 || { echo "helm $version: $(tail -n 1 "$tools/helm.log")"; return 1; }
  fi
  echo "$prefix/bin/helm"
}

# Prints the directory that contains kube-apiserver, etcd and kubectl, or an error.
control_plane_directory() {
  local prefix=$tools/control-plane
  if [ ! -e "$prefix/installed" ]; then
    command -v micromamba >/dev/null || { echo 'no micromamba to install kube-apiserver and etcd'; return 1; }
    rm -rf "$prefix"
    timeout 600 micromamba create -y -q -p "$prefix" -c conda-forge kubernetes-server=1.34 kubernetes-client=1.34 etcd \
      >"$tools/control-plane.log" 2>&1 || { echo "kube-apiserver: $(tail -n 1 "$tools/control-plane.log")"; return 1; }
    touch "$prefix/installed"
  fi
  echo "$prefix/bin"
}
