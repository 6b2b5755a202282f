# Health checks of Mainstay's resources for Argo CD. Without them Argo CD treats the resources as healthy as soon as they
# exist. This command adds them to the ConfigMap of Argo CD and keeps its other entries:
#
#   kubectl patch configmap argocd-cm --namespace argocd --patch-file deploy/argocd/argocd-cm.yaml
#
# Hibernated, paused and suspended resources are Healthy. With the state Suspended, Argo CD would not continue with the next
# sync wave.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.mainstay.dev_MainstayCluster: &health |
    local status = obj.status
    if status == nil or status.observedGeneration ~= obj.metadata.generation then
      return { status = "Progressing", message = "The operator has not seen the latest change yet" }
    end

    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function has(type, value)
      return conditions[type] ~= nil and conditions[type].status == value
    end
    local function health(word, type)
      local condition = conditions[type]
      return { status = word, message = condition.reason .. ": " .. condition.message }
    end

    -- During a change, another controller may still have to write a Secret or to end a drain.
    local passing = { SecretMissing = true, EvictionRefused = true }
    if status.phase == "Failed" then
      return { status = "Degraded", message = status.message or "The backup has failed" }
    elseif has("Stalled", "True") then
      return health("Degraded", "Stalled")
    elseif has("Degraded", "True") and not (has("Reconciling", "True") and passing[conditions.Degraded.reason]) then
      return health("Degraded", "Degraded")
    elseif has("Reconciling", "True") then
      return health("Progressing", "Reconciling")
    elseif has("Ready", "True") then
      return health("Healthy", "Ready")
    elseif has("Complete", "True") then
      return health("Healthy", "Complete")
    end

    -- Users, roles, stores, key sets and schedules. These reasons are temporary.
    local temporary = {
      ApiServer = true, ClusterMissing = true, ClusterUnavailable = true, Deleting = true, Drifting = true,
      RoleMissing = true, StoreUnreachable = true, UserMissing = true, UserNotReady = true,
      ClusterStandby = true, StoreStandby = true,
    }
    if has("Ready", "False") and conditions.Reconciling == nil and not temporary[conditions.Ready.reason] then
      return health("Degraded", "Ready")
    elseif conditions.Ready ~= nil then
      return health("Progressing", "Ready")
    end
    return { status = "Progressing", message = status.phase or "" }
  resource.customizations.health.mainstay.dev_MainstayBackup: *health
  resource.customizations.health.mainstay.dev_MainstayBackupSchedule: *health
  resource.customizations.health.mainstay.dev_MainstayKeySet: *health
  resource.customizations.health.mainstay.dev_MainstayRole: *health
  resource.customizations.health.mainstay.dev_MainstayStore: *health
  resource.customizations.health.mainstay.dev_MainstayUser: *health
