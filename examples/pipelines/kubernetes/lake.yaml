# How the sinks reach the S3 server of manifests/tutorial/s3.yaml.
apiVersion: v1
kind: Secret
metadata: {name: lake}
stringData:
  WAREHOUSE: s3://lake/warehouse
  AWS_REGION: us-east-1
  AWS_ENDPOINT_URL: http://s3:8333
  AWS_ACCESS_KEY_ID: tutorial
  AWS_SECRET_ACCESS_KEY: not-a-secret
