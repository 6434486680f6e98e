// The types that the web server and the workers share.
import { defineAgent } from 'phoenix-mesh'
import { z } from 'zod'

const report = z.object({ text: z.string(), approvedBy: z.string().optional(), headline: z.string().optional() })
export type Report = z.infer<typeof report>

export const researcher = defineAgent({
  name: 'researcher',
  requests: {
    research: {
      input: z.string(),
      output: report,
      notifications: { approve: z.object({ by: z.string() }), reject: z.void() }
    }
  }
})

/** reader.py hosts this agent. */
export const reader = defineAgent({
  name: 'reader',
  requests: { read: { input: z.string(), output: z.array(z.string()) } }
})
