# Installs missing tools outside the source tree, each with its own package manager. Sourced by
# check.sh and tests/pods/run.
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

# Prints the path of Helm, or an error. If Helm is missing, installs a package or builds it from
# source.
helm_command() {
  local version=v3.22.0 helm
  helm=$(command -v helm) && { echo "$helm"; return; }
  helm=$tools/conda/bin/helm
  if [ ! -x "$helm" ] && command -v micromamba >/dev/null; then
    timeout 120 micromamba create -y -q -p "$tools/conda" -c conda-forge kubernetes-helm=3 >"$tools/helm.log" 2>&1
  fi
  [ -x "$helm" ] || helm=$tools/bin/helm
  if [ ! -x "$helm" ]; then
    command -v go >/dev/null || { echo 'no helm, and no go to build one'; return 1; }
    GOBIN=$tools/bin GOFLAGS="${HELM_GOFLAGS:-}" \
      timeout "${HELM_BUILD_SECONDS:-1200}" nice -n 10 go install "helm.sh/helm/v3/cmd/helm@$version" \
      >"$tools/helm.log" 2>&1 || { echo "helm $version: $(tail -n 1 "$tools/helm.log")"; return 1; }
  fi
  echo "$helm"
}
