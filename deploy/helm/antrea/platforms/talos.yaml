# Talos Linux, where no container may have SYS_MODULE.
agent: {dontLoadKernelModules: true}
