{
 "services": {
  "web": {
   "image": "skep/web:1",
   "stop_grace_period": "1s",
   "deploy": {
    "endpoint_mode": "dnsrr"
   },
   "volumes": [
    "data:/data"
   ],
   "x-skep": {
    "leave": [
     "replicas"
    ],
    "rollback": "keep"
   }
  }
 },
 "volumes": {
  "data": {
   "x-skep": {
    "disposable": true
   }
  }
 }
}
