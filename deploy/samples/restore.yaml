# A new cluster with the content of the backup "db-first". `restoreFrom` never replaces existing data, and you can
# remove it when the cluster has formed. For a file without a MainstayBackup resource, set its location instead:
#   restoreFrom:
#     from:
#       at: {volume: {claimName: db-backups, path: db}}
#       path: db-first-0a1b2c3d.db
apiVersion: mainstay.dev/v1alpha1
kind: MainstayCluster
metadata:
  name: db-restored
spec:
  replicas: 3
  bootstrap:
    restoreFrom:
      backup: db-first
