# Argo CD's health check for all zab resources. Add this to the ConfigMap argocd-cm.
data:
  resource.customizations: |
    zab.dev/*:
      health.lua: |
        -- A condition of an earlier generation says nothing about the current spec.
        local current = {}
        for _, condition in ipairs((obj.status or {}).conditions or {}) do
          if condition.observedGeneration == obj.metadata.generation then
            current[condition.type] = condition
          end
        end
        local function is(kind, status)
          return current[kind] ~= nil and current[kind].status == status
        end
        local function health(status, kind)
          return { status = status, message = current[kind].message }
        end
        local suspended = { Stopped = true, Paused = true, RolloutPaused = true, Fenced = true, OtherSite = true }
        local waits = {
          ClusterNotFound = true, EnsembleUnavailable = true, Standby = true, TenantNotAllowed = true, TenantsNotReady = true,
        }
        local hasOnlyReady = obj.kind == "ZabUser" or obj.kind == "ZabBackupSchedule"

        if current.Ready == nil then
          return { status = "Progressing", message = "The operator has not seen this spec yet." }
        elseif is("Ready", "True") then
          return health("Healthy", "Ready")
        elseif is("Stalled", "True") then
          return health("Degraded", "Stalled")
        elseif suspended[current.Ready.reason] then
          return health("Suspended", "Ready")
        elseif is("Progressing", "True") or current.Ready.reason == "Fencing" then
          return health("Progressing", "Ready")
        elseif is("Degraded", "True") then
          return health("Degraded", "Degraded")
        elseif hasOnlyReady and not waits[current.Ready.reason] then
          return health("Degraded", "Ready")
        end
        return health("Progressing", "Ready")
