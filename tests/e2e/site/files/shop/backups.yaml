volumes:
  data:
  uploads:
    x-skep:
      backup: {to: offsite, schedule: "${NIGHTLY}", keep: {daily: 7}, while: running}
