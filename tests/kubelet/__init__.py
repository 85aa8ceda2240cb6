"""The manual's commands for kubeadm and the chart, under real kubelets. `python3 -m tests.kubelet --help` says how to run it."""
