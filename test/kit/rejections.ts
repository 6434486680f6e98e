/** Mocha setup: makes an unhandled rejection fail the current test, since it would end a real node's process. */
process.on('unhandledRejection', (reason) => {
  throw reason
})
