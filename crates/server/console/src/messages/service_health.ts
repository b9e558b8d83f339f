// English and Chinese text of health check options and threshold protection.

export const SERVICE_HEALTH = {
  checkStatus: ["Expected status", "预期状态码"],
  invalidCheckStatus: ["Enter an HTTP status from 200 to 599.", "请输入 200 到 599 之间的 HTTP 状态码。"],
  checkTimeout: ["Timeout (ms)", "超时时间（毫秒）"],
  checkTimeoutHint: ["Applies separately to connecting and to the response.", "分别适用于建立连接和等待响应。"],
  invalidCheckTimeout: ["Enter a whole number from {min} to {max}.", "请输入 {min} 到 {max} 之间的整数。"],
  checkWithin: ["Timeout {ms} ms", "超时 {ms} 毫秒"],
  checkStatusWithin: ["Status {status} within {ms} ms", "{ms} 毫秒内返回 {status}"],
  instanceNotChecked: ["Not checked", "未检查"],
  instanceProtected: ["Still served", "仍接收流量"],
  protectionOff: ["Off", "已关闭"],
  protectionActiveInCluster: [
    "A cluster has reached the protection threshold. Clients that request only that cluster receive its unhealthy instances as healthy.",
    "某个集群已触发保护阈值。仅请求该集群的客户端会收到其中不健康的实例，且均标记为健康。",
  ],
  protectionTurnOff: [
    "To turn protection off, edit the service and set the threshold to -1.",
    "如需关闭保护，请编辑服务并将阈值设为 -1。",
  ],
} as const;
