volumes:
  data:
  uploads:
    x-skep:
      backup: {to: offsite, schedule: "${UPLOADS_SCHEDULE}", keep: {daily: 7}, while: running}
