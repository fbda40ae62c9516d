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
   ]
  }
 },
 "volumes": {
  "data": {}
 }
}
