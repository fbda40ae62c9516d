{
 "version": "3.9",
 "services": {
  "web": {
   "image": "skep/web:1",
   "stop_grace_period": "1s",
   "deploy": {
    "endpoint_mode": "dnsrr"
   },
   "environment": {
    "RELEASE": "2"
   }
  }
 }
}
