/** Turns the default log off for the tests and their child processes. `PHOENIX_LOG_LEVEL=warn` turns it back on. */
process.env.PHOENIX_LOG_LEVEL ??= 'silent'
