# A team's root module. Its tasks keep their data on their own disks.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  max_retries = 1
}

variable "network" {}
variable "services" {}
variable "registries" {}
variable "image" {}
variable "percentages" {}

resource "aws_ecs_cluster" "main" {
  name = "main"
}

resource "aws_ecs_task_definition" "node" {
  for_each = var.services

  family                   = each.key
  network_mode             = "awsvpc"
  requires_compatibilities = ["FARGATE"]
  cpu                      = 1024
  memory                   = 2048
  execution_role_arn       = var.network.execution_role
  container_definitions    = jsonencode([merge(each.value.container, { image = var.image })])
}

resource "aws_ecs_service" "node" {
  for_each = var.services

  name                               = each.key
  cluster                            = aws_ecs_cluster.main.id
  task_definition                    = aws_ecs_task_definition.node[each.key].arn
  desired_count                      = each.value.count
  launch_type                        = "FARGATE"
  deployment_minimum_healthy_percent = var.percentages[0]
  deployment_maximum_percent         = var.percentages[1]

  network_configuration {
    subnets         = each.value.subnets
    security_groups = [var.network.security_group]
  }

  service_registries {
    registry_arn = var.registries[each.key]
  }
}
