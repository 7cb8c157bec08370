// The linters run without these packages, which only the benchmarks install.
declare module "bullmq";
declare module "etcd3";
