{
 "services": {
  "web": {
   "image": "skep/web:1",
   "stop_grace_period": "1s",
   "deploy": {
    "endpoint_mode": "dnsrr"
   },
   "configs": [
    "page"
   ],
   "secrets": [
    "password"
   ],
   "volumes": [
    "data:/data"
   ]
  }
 },
 "configs": {
  "page": {
   "file": "page",
   "x-skep": {
    "encrypted": true
   }
  }
 },
 "secrets": {
  "password": {
   "file": "password"
  }
 },
 "volumes": {
  "data": {}
 }
}
