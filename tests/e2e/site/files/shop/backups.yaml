volumes:
  data:
    x-skep:
      backup: {to: offsite, schedule: "${NIGHTLY}", keep: {daily: 7}}
  uploads:
    x-skep:
      backup: {to: offsite, schedule: "${UPLOADS_SCHEDULE}", keep: {daily: 7}, while: running}
