spec:
  auth:
    required: true
  commonMetadata:
    labels:
      team: shop
users:
  orders: {}
  billing:
    chroot: /apps/invoices
