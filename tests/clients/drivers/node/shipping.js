// The code of billing.js as another program.

require('./billing.js')
