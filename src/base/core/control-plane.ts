/** The name of the control plane's consensus group, also as the target of access rules. */
export const CONTROL_PLANE = 'control-plane'

/** The words by which a client tells the refusal of another owner's property from that of a rule. */
export const NOT_OWNER = 'belongs to another owner'
