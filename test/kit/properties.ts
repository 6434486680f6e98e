import fc from 'fast-check'

/** Mocha setup: fixes the seed of property tests, so that they are repeatable. Set `SEED=17` to try other values. */
fc.configureGlobal({ seed: Number(process.env['SEED'] ?? 1) })
